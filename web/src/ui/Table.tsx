import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import { navigate } from "../router";
import { Button } from "./controls";
import { Icon } from "./Icon";

/** One column of a table. */
export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** `right` for numbers. */
  align?: "right";
  /** A phone leaves it out. */
  optional?: boolean;
}

interface TableProps<T> {
  /** The table's name for screen readers. */
  label: string;
  columns: Column<T>[];
  rows: readonly T[];
  rowKey: (row: T) => string | number;
  /** Where a click on the row leads. The keyboard needs the same link in a cell. */
  rowHref?: (row: T) => string;
  /** Shown instead of a table without rows. */
  empty?: ComponentChildren;
}

function follow(event: MouseEvent, address: string): void {
  const onControl = (event.target as Element).closest("a, button, input, label, summary");
  if (!onControl && !getSelection()?.toString()) navigate(address);
}

/** A dense table. On a phone each row becomes a block that names its values. */
export function Table<T>({ label, columns, rows, rowKey, rowHref, empty }: TableProps<T>) {
  if (rows.length === 0 && empty) return <>{empty}</>;
  const classOf = (column: Column<T>) =>
    `${column.align ?? ""} ${column.optional ? "optional" : ""}`;
  return (
    <div class="table-frame" tabIndex={0} role="group" aria-label={label}>
      <table class="table" aria-label={label}>
        <thead>
          <tr>
            {columns.map((column) => (
              <th scope="col" class={classOf(column)}>
                {column.title || <span class="sr-only">Actions</span>}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr
              key={rowKey(row)}
              class={rowHref && "linked"}
              onClick={rowHref && ((event) => follow(event, rowHref(row)))}
            >
              {columns.map((column) => (
                <td class={classOf(column)} data-label={column.title}>
                  <div>{column.cell(row)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface PagerProps {
  /** The cursor of the page that is shown; none for the first. */
  after?: string | number;
  /** The cursor of the next page, if there is one. */
  next?: string | number;
  onPage: (after: string | undefined) => void;
  children?: ComponentChildren;
}

/** Moves through a list that has cursors. A list of one page shows only `children`. */
export function Pager({ after, next, onPage, children }: PagerProps) {
  const before = useRef(new Map<string, string | undefined>()).current;
  const here = after === undefined || after === "" ? undefined : String(after);
  const paged = here !== undefined || next !== undefined;
  if (!paged && !children) return null;
  const forward = () => {
    before.set(String(next), here);
    onPage(String(next));
  };
  return (
    <div class="pager">
      <span class="muted small">{children}</span>
      {paged && (
        <div class="row">
          <Button
            small
            disabled={here === undefined}
            onClick={() => onPage(before.get(here ?? ""))}
          >
            <Icon name="left" />
            {here === undefined || before.has(here) ? "Previous" : "First"}
          </Button>
          <Button small disabled={next === undefined} onClick={forward}>
            Next
            <Icon name="right" />
          </Button>
        </div>
      )}
    </div>
  );
}
