import { useState } from "preact/hooks";
import { Button, Icon } from "../../ui";

interface Props {
  labels: string[];
  onChange: (labels: string[]) => void;
}

/** A label matches only as a whole, so it is added with Enter and not while it is typed. */
export function LabelFilter({ labels, onChange }: Props) {
  const [typed, setTyped] = useState("");
  const add = (event: Event) => {
    event.preventDefault();
    if (typed) onChange([...new Set([...labels, typed.trim()])]);
    setTyped("");
  };
  return (
    <>
      <form class="txs-label-field" onSubmit={add}>
        <input
          type="search"
          aria-label="Label"
          placeholder="Label: name=text"
          pattern="[^=]+=.+"
          title="A name and a text, such as customer=ann@example.test"
          spellcheck={false}
          autocapitalize="off"
          value={typed}
          onInput={(event) => setTyped(event.currentTarget.value)}
        />
      </form>
      {labels.map((label) => (
        <span key={label} class="label txs-label">
          <bdi>{label}</bdi>
          <Button
            kind="quiet"
            small
            aria-label={`Remove the filter ${label}`}
            onClick={() => onChange(labels.filter((other) => other !== label))}
          >
            <Icon name="cross" />
          </Button>
        </span>
      ))}
    </>
  );
}
