/** Text that people copy: ids, commands and JSON. */
import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { stringifyJson } from "../api/json";
import { Button } from "./controls";
import { Icon } from "./Icon";

/** Longer JSON is shown without colours, which cost an element for each token. */
const COLOURED_CHARS = 20_000;
const TOKEN = /("(?:[^"\\]|\\.)*":?|-?\d[\d.eE+-]*|true|false|null)/;

async function copy(text: string, near: Element): Promise<boolean> {
  if (window.isSecureContext)
    return navigator.clipboard.writeText(text).then(
      () => true,
      () => false,
    );
  // A page that came over plain HTTP has no clipboard API.
  const area = Object.assign(document.createElement("textarea"), {
    value: text,
    className: "sr-only",
  });
  near.after(area);
  area.select();
  const done = document.execCommand("copy");
  area.remove();
  if (near instanceof HTMLElement) near.focus();
  return done;
}

/** Copies the text, and says whether it did. */
export function CopyButton({ text, label = "Copy" }: { text: string; label?: string }) {
  const [copied, setCopied] = useState<boolean | undefined>(undefined);
  useEffect(() => {
    const timer = setTimeout(() => setCopied(undefined), 1500);
    return () => clearTimeout(timer);
  }, [copied]);
  const said = copied === undefined ? label : copied ? "Copied" : "The browser refused to copy";
  return (
    <Button
      kind="quiet"
      small
      aria-label={said}
      title={said}
      onClick={(event) => copy(text, event.currentTarget as Element).then(setCopied)}
    >
      <Icon name={copied === undefined ? "copy" : copied ? "check" : "cross"} />
    </Button>
  );
}

function Block({ text, children }: { text: string; children: ComponentChildren }) {
  return (
    <div class="code-block">
      <pre tabIndex={0}>{children}</pre>
      <CopyButton text={text} />
    </div>
  );
}

/** Text with a button that copies it, in a line or as a block. */
export function Code({ text, block }: { text: string; block?: boolean }) {
  if (block) return <Block text={text}>{text}</Block>;
  return (
    <span class="code-inline">
      <code>{text}</code>
      <CopyButton text={text} />
    </span>
  );
}

function coloured(text: string): ComponentChildren {
  if (text.length > COLOURED_CHARS) return text;
  return text.split(TOKEN).map((part, index) => {
    if (index % 2 === 0) return part;
    const kind = part.endsWith(":") ? "key" : part.startsWith('"') ? "text" : "number";
    return <span class={`json-${kind}`}>{part}</span>;
  });
}

/** A JSON value with all its digits. A short one stays on one line. */
export function Json({ value }: { value: unknown }) {
  const full = stringifyJson(value, 2);
  const line = full.replace(/\n */g, " ");
  const text = line.length <= 60 ? line : full;
  return <Block text={text}>{useMemo(() => coloured(text), [text])}</Block>;
}
