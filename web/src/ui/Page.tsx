/** The parts that pages are made of. */
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import type { Tone } from "./Badge";
import { Icon } from "./Icon";

interface HeaderProps {
  title: string;
  /** The title is a name that a user chose. */
  mono?: boolean;
  back?: { href: string; label: string };
  badges?: ComponentChildren;
  description?: ComponentChildren;
  actions?: ComponentChildren;
}

/** The page's heading, which also names the browser's tab. */
export function PageHeader({ title, mono, back, badges, description, actions }: HeaderProps) {
  useEffect(() => {
    document.title = `${title} · Handfast`;
  }, [title]);
  return (
    <div class="page-header">
      <div class="page-heading">
        {back && (
          <a class="page-back" href={back.href}>
            <Icon name="left" />
            {back.label}
          </a>
        )}
        <div class="row">
          <h1 class={mono ? "mono" : undefined}>{title}</h1>
          {badges}
        </div>
        {description && <div class="muted">{description}</div>}
      </div>
      {actions && <div class="row">{actions}</div>}
    </div>
  );
}

interface CardProps {
  title?: ComponentChildren;
  description?: ComponentChildren;
  actions?: ComponentChildren;
  /** No padding, for a table. */
  flush?: boolean;
  children?: ComponentChildren;
}

/** A section of a page. */
export function Card({ title, description, actions, flush, children }: CardProps) {
  return (
    <section class="card">
      {(title || actions) && (
        <div class="card-header">
          <div>
            {title && <h2>{title}</h2>}
            {description && <div class="muted small">{description}</div>}
          </div>
          {actions && <div class="row">{actions}</div>}
        </div>
      )}
      <div class={flush ? "card-flush" : "card-body"}>{children}</div>
    </section>
  );
}

interface StatProps {
  label: string;
  value: ComponentChildren;
  hint?: ComponentChildren;
  tone?: Tone;
  href?: string;
}

/** One figure. Several stand in `<div class="stats">`. */
export function Stat({ label, value, hint, tone, href }: StatProps) {
  const body = (
    <>
      <span class="muted small">{label}</span>
      <span class={`stat-value ${tone ? `tone-${tone}` : ""}`}>{value}</span>
      {hint && <span class="muted small">{hint}</span>}
    </>
  );
  return href ? (
    <a class="stat" href={href}>
      {body}
    </a>
  ) : (
    <div class="stat">{body}</div>
  );
}

/** Names with values. Those without a value are left out. */
export function KeyValues({ items }: { items: [string, ComponentChildren][] }) {
  const shown = items.filter(([, value]) => value != null && value !== false && value !== "");
  return (
    <dl class="key-values">
      {shown.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
