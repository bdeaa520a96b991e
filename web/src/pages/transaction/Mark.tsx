// The shapes and colours of this page. A vote, a decision and a result each have their own.

import { Badge, type IconName, type Tone } from "../../ui";

export const MARKS = {
  idle: ["neutral", "ring"],
  waiting: ["info", "pause"],
  working: ["info", "clock"],
  voted: ["voted", "diamond"],
  decided: ["decided", "arrow"],
  applied: ["ok", "check"],
  undone: ["neutral", "undo"],
  refused: ["neutral", "cross"],
  unknown: ["warn", "question"],
  warning: ["warn", "warning"],
  danger: ["danger", "warning"],
} satisfies Record<string, [Tone, IconName]>;

export type Mark = keyof typeof MARKS;

export const toneClass = (mark: Mark): string => `tone-${MARKS[mark][0]}`;

export function MarkBadge({ mark, children }: { mark: Mark; children: string }) {
  const [tone, icon] = MARKS[mark];
  return (
    <Badge tone={tone} icon={icon}>
      {children.charAt(0).toUpperCase() + children.slice(1)}
    </Badge>
  );
}
