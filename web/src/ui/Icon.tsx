const RING = "M8 2.25a5.75 5.75 0 1 0 0 11.5a5.75 5.75 0 1 0 0-11.5";

const PATHS = {
  check: "M3 8.5l3.25 3.25L13 4.5",
  cross: "M4 4l8 8M12 4l-8 8",
  ring: RING,
  half: `${RING}M8 2.5v11M10 3v10M12 4.5v7`,
  clock: `${RING}M8 5v3.25l2 1.25`,
  pause: "M5.5 3.5v9M10.5 3.5v9",
  diamond: "M8 2l6 6-6 6-6-6z",
  arrow: "M2.5 8h11M9 3.5L13.5 8 9 12.5",
  undo: "M5.5 2.5l-3 3 3 3M2.5 5.5h7a4 4 0 0 1 0 8H6",
  dash: "M4 8h8",
  question: "M5 5.5a3 3 0 1 1 4.5 2.6C8.5 8.7 8 9.2 8 10.25M8 13.4v.1",
  warning: "M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.1",
  info: `${RING}M8 7.5V11M8 5.2v.1`,
  person: "M8 2.5a2.5 2.5 0 1 0 0 5a2.5 2.5 0 1 0 0-5M3 13.5c.5-4.5 9.5-4.5 10 0",
  copy: "M6 6h7.5v7.5H6zM10 3.5v-1H2.5V10h1",
  search: "M7 2.5a4.5 4.5 0 1 0 0 9a4.5 4.5 0 1 0 0-9M10.5 10.5l3 3",
  left: "M10 3.5L5.5 8l4.5 4.5",
  right: "M6 3.5L10.5 8 6 12.5",
  menu: "M2.5 4h11M2.5 8h11M2.5 12h11",
  pulse: "M1.5 8h3l2-5 3 10 2-5h3",
  exchange: "M2.5 5h11M11 2.5L13.5 5 11 7.5M13.5 11h-11M5 8.5L2.5 11 5 13.5",
  steps: "M2 2.5h5v4H2zM9 9.5h5v4H9zM4.5 6.5v5H9",
  lock: "M3.5 7h9v6.5h-9zM5.5 7V5a2.5 2.5 0 0 1 5 0v2",
  key: "M5 8a3 3 0 1 0 0 6a3 3 0 1 0 0-6M7.2 8.8L13.5 2.5M11.5 4.5l2 2",
  layers: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
  fork: "M2 8h12M5 8c3 0 2-4.5 5-4.5h4M5 8c3 0 2 4.5 5 4.5h4",
  causes: "M2 6.5h3v3H2zM11 2.5h3v3h-3zM11 10.5h3v3h-3zM5 8c3 0 3-4 6-4M5 8c3 0 3 4 6 4",
  loop: "M13.25 9a5.35 5.35 0 1 1-1-4.25M13 2v3.25H9.75",
  table: "M2.5 3h11v10h-11zM2.5 6.5h11M6.5 6.5V13",
  inbox: "M2 9l2-5.5h8L14 9v4H2zM2 9h3.5l1 1.5h3l1-1.5H14",
  leave: "M6.5 2.5h-4v11h4M6.5 8h7M11 5.5L13.5 8 11 10.5",
};

/** The name of a small drawing. */
export type IconName = keyof typeof PATHS;

/** A drawing beside a word. Screen readers skip it. */
export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
