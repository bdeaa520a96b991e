import { useState } from "preact/hooks";

const SHOWN_CHARS = 240;

/** Text from a service or a database. A long one is cut until the reader asks for all of it. */
export function LongText({ text }: { text: string }) {
  const [isWhole, setWhole] = useState(false);
  const isLong = text.length > SHOWN_CHARS;
  return (
    <span class="tx-said">
      {isLong && !isWhole ? `${text.slice(0, SHOWN_CHARS)}…` : text}{" "}
      {isLong && (
        <button type="button" class="tx-more" onClick={() => setWhole(!isWhole)}>
          {isWhole ? "Show less" : "Show all"}
        </button>
      )}{" "}
    </span>
  );
}
