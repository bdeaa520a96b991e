import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { Button } from "./controls";
import { Icon } from "./Icon";

interface DialogProps {
  title: string;
  /** Asked for by Escape and by the cross. The dialog is open as long as it is drawn. */
  onClose: () => void;
  footer?: ComponentChildren;
  wide?: boolean;
  children: ComponentChildren;
}

/** A modal dialog. It holds the focus, and gives it back. */
export function Dialog({ title, onClose, footer, wide, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  const id = `dialog-${useId()}`;
  useLayoutEffect(() => {
    const opener = document.activeElement;
    const dialog = element.current;
    dialog?.showModal();
    return () => {
      dialog?.close();
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  const cancel = (event: Event) => {
    event.preventDefault();
    onClose();
  };
  // A browser closes the dialog at the second Escape, whatever the page wants.
  const reopen = () => element.current?.isConnected && element.current.showModal();
  return (
    <dialog
      ref={element}
      class={wide ? "dialog wide" : "dialog"}
      aria-labelledby={id}
      onCancel={cancel}
      onClose={reopen}
    >
      <div class="dialog-header">
        <h2 id={id}>{title}</h2>
        <Button kind="quiet" small aria-label="Close dialog" onClick={onClose}>
          <Icon name="cross" />
        </Button>
      </div>
      <div class="dialog-body stack">{children}</div>
      {footer && <div class="dialog-footer">{footer}</div>}
    </dialog>
  );
}
