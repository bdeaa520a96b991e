/** Numbers and times as people read them. */

/** `12,345`. */
export function count(value: number | bigint): string {
  return value.toLocaleString("en-US", { maximumFractionDigits: 1 });
}

/** `1 lock`, `2 locks`. */
export function plural(value: number, one: string, many = `${one}s`): string {
  return `${count(value)} ${value === 1 ? one : many}`;
}

/** `0.4 ms`, `1.5 s`, `3 min`, `2 h 5 min`, `4 d`. */
export function duration(ms: number): string {
  const round = (value: number) => count(value < 10 ? value : Math.floor(value));
  if (ms < 1000) return `${round(Math.max(ms, 0))} ms`;
  if (ms < 60_000) return `${round(ms / 1000)} s`;
  const minutes = Math.floor(ms / 60_000);
  const hours = Math.floor(minutes / 60);
  if (hours === 0) return `${minutes} min`;
  if (hours >= 48) return `${Math.floor(hours / 24)} d`;
  return minutes % 60 === 0 ? `${hours} h` : `${hours} h ${minutes % 60} min`;
}

/** `14:03:09`, in the viewer's time zone. */
export function clock(ms: number): string {
  return new Date(ms).toLocaleTimeString("en-GB");
}

/** `2026-03-01 14:03:09.120 UTC`, as in logs. */
export function timestamp(ms: number): string {
  const date = new Date(Number(ms));
  if (Number.isNaN(date.getTime())) return String(ms);
  return date.toISOString().replace("T", " ").replace("Z", " UTC");
}
