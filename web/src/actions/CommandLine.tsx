import { Code } from "../ui";
import { shellCommand, type Word } from "./shell";

/** `handfast` with these arguments, for the node that served the page. */
export function CommandLine({ words }: { words: readonly Word[] }) {
  const server = new URL(".", location.href).href.replace(/\/$/, "");
  return <Code block text={shellCommand(words, server)} />;
}
