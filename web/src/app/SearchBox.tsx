import type { RefObject } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { get, type Searched } from "../api";
import { describe } from "../pages/search/found";
import { href, navigate } from "../router";
import { Icon, type IconName } from "../ui";

const TYPING_PAUSE_MS = 200;
const SUGGESTIONS = 7;

interface Choice {
  icon: IconName;
  text: string;
  kind?: string;
  address: string;
}

function useShortcut(input: RefObject<HTMLInputElement | null>): void {
  useLayoutEffect(() => {
    const listen = (event: KeyboardEvent) => {
      const held = event.ctrlKey || event.metaKey;
      const typing = (event.target as HTMLElement).closest("input, textarea, select, dialog");
      if (held ? event.key !== "k" : event.key !== "/" || typing) return;
      event.preventDefault();
      input.current?.focus();
      input.current?.select();
    };
    document.body.addEventListener("keydown", listen);
    return () => document.body.removeEventListener("keydown", listen);
  }, []);
}

/** What the node finds for the text. The last choice leads to the page that shows errors too. */
function useChoices(q: string): Choice[] {
  const [answer, setAnswer] = useState<{ q: string } & Searched>({ q: "", found: [] });
  useEffect(() => {
    if (q === "") return;
    let wanted = true;
    const keep = ({ found }: Searched) => wanted && setAnswer({ q, found });
    const ask = () => get<Searched>("v1/search", { q }).then(keep, () => keep({ found: [] }));
    const timer = setTimeout(() => void ask(), TYPING_PAUSE_MS);
    return () => {
      wanted = false;
      clearTimeout(timer);
    };
  }, [q]);
  if (q === "") return [];
  const found = (answer.q === q ? answer.found : []).flatMap((one) => {
    const { icon, address } = describe(one);
    return address ? { icon, address, text: one.name, kind: one.kind } : [];
  });
  const address = href("search", undefined, { q, all: 1 });
  return [
    ...found.slice(0, SUGGESTIONS),
    { icon: "search", text: `All results for ${q}`, address },
  ];
}

/** The one search box. `/` reaches it from everywhere. */
export function SearchBox() {
  const input = useRef<HTMLInputElement>(null);
  const [text, setText] = useState("");
  const [focused, setFocused] = useState(false);
  const [active, setActive] = useState("");
  const choices = useChoices(text.trim());
  const index = choices.findIndex((choice) => choice.address === active);
  const open = focused && choices.length > 0;
  useShortcut(input);
  const leave = (address?: string) => {
    setText("");
    setActive("");
    input.current?.blur();
    if (address) navigate(address);
  };
  const press = (event: KeyboardEvent) => {
    const q = input.current?.value.trim();
    const move = (to: number) => setActive(choices.at(to % choices.length)?.address ?? "");
    if (event.isComposing) return;
    if (event.key === "ArrowDown") move(index + 1);
    else if (event.key === "ArrowUp") move(Math.max(index, 0) - 1);
    else if (event.key === "Escape") leave();
    else if (event.key === "Enter" && q)
      leave(choices[index]?.address ?? href("search", undefined, { q }));
    else return;
    event.preventDefault();
  };
  return (
    <div class="search" role="search">
      <Icon name="search" />
      <input
        ref={input}
        role="combobox"
        aria-label="Search"
        aria-expanded={open}
        aria-controls="search-menu"
        aria-activedescendant={open && index >= 0 ? `search-${index}` : undefined}
        placeholder="Search for a gid, label, trace id, lock, key or stream"
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        value={text}
        onInput={(event) => setText(event.currentTarget.value)}
        onKeyDown={press}
        onFocus={() => setFocused(true)}
        onBlur={() => setFocused(false)}
      />
      <kbd aria-hidden="true">/</kbd>
      {open && <Menu choices={choices} active={index} onChoose={leave} />}
    </div>
  );
}

function Menu(props: { choices: Choice[]; active: number; onChoose: (address: string) => void }) {
  // The field must keep the focus, or the menu would close before the click.
  const keepFocus = (event: Event) => event.preventDefault();
  return (
    <div
      id="search-menu"
      class="search-menu"
      role="listbox"
      aria-label="Suggestions"
      onMouseDown={keepFocus}
    >
      {props.choices.map(({ icon, text, kind, address }, index) => (
        <div
          id={`search-${index}`}
          key={address}
          class="search-option"
          role="option"
          aria-selected={index === props.active}
          onClick={() => props.onChoose(address)}
        >
          <Icon name={icon} />
          <span class={kind ? "truncate mono" : "truncate"}>{text}</span>
          <span class="muted small">{kind}</span>
        </div>
      ))}
    </div>
  );
}
