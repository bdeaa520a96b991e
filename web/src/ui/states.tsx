/** What a page shows beside its data, or instead of it. */
import type { ComponentChildren } from "preact";
import { ApiError, type Live } from "../api";
import type { Tone } from "./Badge";
import { Button } from "./controls";
import { Icon, type IconName } from "./Icon";

/** Says that there is nothing, and how something would come. */
export function Empty(props: { title: string; icon?: IconName; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <span class="empty-icon">
        <Icon name={props.icon ?? "inbox"} />
      </span>
      <strong>{props.title}</strong>
      {props.children && <div class="muted">{props.children}</div>}
    </div>
  );
}

/** Holds the place of data that has not come. */
export function Loading() {
  return (
    <div class="loading" role="status" aria-busy="true">
      <span class="sr-only">Loading</span>
      <i />
      <i />
      <i />
    </div>
  );
}

const ICONS: Partial<Record<Tone, IconName>> = { ok: "check", warn: "warning", danger: "warning" };

/** A message that stands out. */
export function Notice(props: {
  tone?: Tone;
  title?: ComponentChildren;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}) {
  const { tone = "info", title, actions, children } = props;
  return (
    <div class={`notice tone-${tone}`}>
      <Icon name={ICONS[tone] ?? "info"} />
      <div class="notice-text">
        {title && <strong>{title}</strong>}
        {children && <div>{children}</div>}
      </div>
      {actions}
    </div>
  );
}

function sentence(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** An error with its cause and its cure. */
export function ErrorState({ error, onRetry }: { error: unknown; onRetry?: () => void }) {
  const problem = error instanceof ApiError ? error.problem : undefined;
  return (
    <div class="error-state" role="alert">
      <Notice
        tone="danger"
        title={problem && sentence(problem.title)}
        actions={
          onRetry && (
            <Button small onClick={onRetry}>
              Try again
            </Button>
          )
        }
      >
        <p>{error instanceof Error ? error.message : String(error)}</p>
        {problem?.cure && <p>{sentence(problem.cure)}</p>}
      </Notice>
    </div>
  );
}

/** Draws the data once it has come, and until then the wait or the error. */
export function Loaded<T>({
  live,
  children,
}: {
  live: Live<T>;
  children: (data: T) => ComponentChildren;
}) {
  if (live.data !== undefined) return <>{children(live.data)}</>;
  return live.error ? <ErrorState error={live.error} onRetry={live.refresh} /> : <Loading />;
}
