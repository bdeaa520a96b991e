/** Commands of the command line, as text that bash and zsh read back as the same words. */

/** An argument; or the content of a file, whose name the shell then passes as the argument. */
export type Word = string | { file: string };

/** Flags by name. Those that are absent, empty or false are left out; a list repeats its flag. */
export type Flags = Record<string, Word | string[] | boolean | undefined>;

/** Where the command line looks for a node if it is told nothing. */
const DEFAULT_SERVER = "http://127.0.0.1:7400";

const PLAIN = /^[\w@%+:,./-][\w@%+=:,./-]*$/;

/** Characters that a terminal would obey when they are pasted, or that a reader cannot see. */
const UNSEEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

function escaped(character: string): string {
  if (character === "\\" || character === "'") return `\\${character}`;
  // An interactive shell could take `!` for a reference to its history.
  if (character !== "!" && !UNSEEN.test(character)) return character;
  const bytes = [...new TextEncoder().encode(character)];
  return bytes.map((byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
}

function quoted(word: Word): string {
  if (typeof word !== "string") return `<(printf %s ${quoted(word.file)})`;
  if (PLAIN.test(word)) return word;
  if (UNSEEN.test(word)) return `$'${Array.from(word, escaped).join("")}'`;
  return `'${word.replaceAll("'", "'\\''")}'`;
}

/** The words of a command. Names and values that begin with `-` are not taken for flags. */
export function words(command: string, names: (string | undefined)[], flags: Flags = {}): Word[] {
  const given = names.filter((name) => name !== undefined);
  const pairs = Object.entries(flags).flatMap(([flag, value]) =>
    [value].flat().map((one) => [flag, one] as const),
  );
  const options = pairs.flatMap(([flag, value]): Word[] => {
    if (!value) return [];
    if (value === true) return [`--${flag}`];
    const isDashed = typeof value === "string" && value.startsWith("-");
    return isDashed ? [`--${flag}=${value}`] : [`--${flag}`, value];
  });
  return given.some((name) => name.startsWith("-"))
    ? [...command.split(" "), ...options, "--", ...given]
    : [...command.split(" "), ...given, ...options];
}

/** The text of `handfast` with these arguments, for the node at `server`. */
export function shellCommand(args: readonly Word[], server = DEFAULT_SERVER): string {
  const at = server === DEFAULT_SERVER ? [] : [`HANDFAST_SERVER=${quoted(server)}`];
  return [...at, "handfast", ...args.map(quoted)].join(" ");
}
