import { useState } from "preact/hooks";
import { Segments } from "../ui";

const STORED_AS = "handfast-theme";
const THEMES = [
  { value: "auto", label: "Auto" },
  { value: "light", label: "Light" },
  { value: "dark", label: "Dark" },
];

const root = document.documentElement.dataset;
try {
  root.theme = localStorage.getItem(STORED_AS) ?? "auto";
} catch {
  // The browser forbids storage.
}

/** Light, dark, or as the system has it. */
export function ThemeChoice() {
  const [theme, setTheme] = useState(root.theme ?? "auto");
  const choose = (chosen: string) => {
    setTheme((root.theme = chosen));
    try {
      localStorage.setItem(STORED_AS, chosen);
    } catch {
      // The choice then lasts until the next load.
    }
  };
  return <Segments label="Theme" value={theme} options={THEMES} onChange={choose} />;
}
