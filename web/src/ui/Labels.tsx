import { href } from "../router";

interface Props {
  labels?: Record<string, string>;
  /** Where a label's `NAME=TEXT` leads. By default, to all transactions that have it. */
  addressOf?: (label: string) => string;
}

const listOf = (label: string): string => href("transactions", undefined, { label });

/** The labels of a transaction, as links that filter. */
export function Labels({ labels, addressOf = listOf }: Props) {
  if (!labels) return null;
  return (
    <span class="labels">
      {Object.entries(labels).map(([name, text]) => (
        <a key={name} class="label" href={addressOf(`${name}=${text}`)}>
          <span class="muted">{name}=</span>
          <bdi>{text}</bdi>
        </a>
      ))}
    </span>
  );
}
