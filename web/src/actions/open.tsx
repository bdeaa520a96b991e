/** Opens the dialog of an action. */

import { type ComponentChild, render } from "preact";

import { useCan } from "../api";
import { session } from "../api/login";
import { Button } from "../ui";
import type { Action } from "./action";
import { ActionDialog } from "./ActionDialog";

/**
 * Draws a dialog outside the page. The row that opened it often leaves a live list as soon as the
 * action works, and the result must stay. A logout in another tab closes it.
 */
export function openDialog(draw: (close: () => void) => ComponentChild): void {
  const root = document.body.appendChild(document.createElement("div"));
  const close = () => {
    unsubscribe();
    render(null, root);
    root.remove();
  };
  const unsubscribe = session.subscribe(() => session.get().isLoggedOut && close());
  render(draw(close), root);
}

/** Opens the dialog of an action that has no options. */
export function openAction<Seen>(action: Action<Seen>): void {
  openDialog((close) => <ActionDialog action={action} onClose={close} />);
}

/** A button that opens an action. Only the role `operate` sees it. */
export function ActionButton<Seen>(props: {
  label: string;
  action: Action<Seen>;
  small?: boolean;
}) {
  if (!useCan("operate")) return null;
  return (
    <Button small={props.small ?? true} onClick={() => openAction(props.action)}>
      {props.label}
    </Button>
  );
}
