// Shows the manual's code in one language at a time, and remembers the reader's choice.
//
// A run of <details> elements that are titled with languages gets one bar of tabs. So does a table
// whose first column is "language". Without this script, both still read as plain Markdown.
(() => {
  const LANGUAGES = ["Python", "TypeScript", "Java", "Go", "Rust"];
  const STORAGE_KEY = "handfast-language";

  /** Each group has its `buttons` and `panels`, both by language. */
  const groups = [];

  function storedLanguage() {
    try {
      return localStorage.getItem(STORAGE_KEY);
    } catch {
      return null; // The browser forbids storage.
    }
  }

  function storeLanguage(language) {
    try {
      localStorage.setItem(STORAGE_KEY, language);
    } catch {
      // The choice then lasts only for this page.
    }
  }

  /** A group that lacks the language shows its first one. */
  function show(language) {
    for (const { buttons, panels } of groups) {
      const shown = panels.has(language) ? language : panels.keys().next().value;
      for (const [name, panel] of panels) {
        panel.hidden = name !== shown;
        buttons.get(name).setAttribute("aria-pressed", String(name === shown));
      }
    }
  }

  function choose(language, button) {
    // Earlier groups change their height, which must not move the button that was clicked.
    const top = button.getBoundingClientRect().top;
    show(language);
    window.scrollBy(0, button.getBoundingClientRect().top - top);
    storeLanguage(language);
  }

  function addGroup(firstElement, panels) {
    const bar = document.createElement("div");
    bar.className = "language-tabs";
    bar.setAttribute("role", "group");
    bar.setAttribute("aria-label", "Programming language");
    const buttons = new Map();
    for (const language of panels.keys()) {
      const button = document.createElement("button");
      button.textContent = language;
      button.addEventListener("click", () => choose(language, button));
      buttons.set(language, button);
      bar.append(button);
    }
    firstElement.before(bar);
    groups.push({ buttons, panels });
  }

  function languageOf(element) {
    const title = element?.matches("details") && element.querySelector("summary")?.textContent;
    return LANGUAGES.includes(title) ? title : null;
  }

  for (const first of document.querySelectorAll("main details")) {
    if (!languageOf(first) || languageOf(first.previousElementSibling)) continue;
    const panels = new Map();
    for (let panel = first; languageOf(panel); panel = panel.nextElementSibling) {
      panel.open = true;
      panel.classList.add("language-panel");
      panels.set(languageOf(panel), panel);
    }
    addGroup(first, panels);
  }

  for (const table of document.querySelectorAll("main table")) {
    if (table.querySelector("th")?.textContent !== "language") continue;
    const rows = [...table.rows].map((row) => [row.cells[0].textContent, row]);
    const panels = new Map(rows.filter(([name]) => LANGUAGES.includes(name)));
    if (panels.size < 2) continue;
    table.classList.add("language-table");
    addGroup(table.closest(".table-wrapper") ?? table, panels);
  }

  show(storedLanguage());
})();
