/** The controls of a form that is made from a schema. */
import { useId } from "preact/hooks";
import { Button, Field, Icon } from "../../ui";
import { below, blank, type Draft, type Faults } from "./draft";
import type { Member, Shape } from "./shape";

interface Props {
  label: string;
  required: boolean;
  shape: Shape;
  draft: Draft;
  pointer: string;
  faults: Faults;
  onChange: (draft: Draft) => void;
}

function replaced(drafts: Draft, at: number, draft: Draft): Draft {
  return Array.from(drafts, (old: Draft, index) => (index === at ? draft : old));
}

function Label({ label, required }: Pick<Props, "label" | "required">) {
  return (
    <>
      {label}
      {!required && <span class="saga-optional"> optional</span>}
    </>
  );
}

function optionLabel(json: string): string {
  return json.startsWith('"') && json !== '""' ? (JSON.parse(json) as string) : json;
}

function Value(props: Props) {
  const { shape, required, draft, pointer, faults, onChange } = props;
  const [fault, hint] = [faults.get(pointer), useId()];
  const control = {
    value: String(draft),
    "aria-required": required,
    "aria-invalid": fault !== undefined,
    "aria-describedby": shape.hint ? hint : undefined,
    onInput: (event: Event) => onChange((event.currentTarget as HTMLInputElement).value),
  };
  return (
    <div class={shape.kind === "json" ? "saga-wide" : undefined}>
      <Field
        label={<Label {...props} />}
        hint={shape.hint && <span id={hint}>{shape.hint}</span>}
        error={fault}
      >
        {shape.kind === "choice" ? (
          <select {...control}>
            <option value="">{required ? "Choose…" : "Not set"}</option>
            {shape.options.map((option) => (
              <option value={option}>{optionLabel(option)}</option>
            ))}
          </select>
        ) : shape.kind === "json" ? (
          <textarea {...control} class="mono" rows={pointer === "" ? 14 : 3} spellcheck={false} />
        ) : (
          // `type="number"` would let the browser round, and the wheel change an amount.
          <input {...control} type="text" autocomplete="off" spellcheck={false} />
        )}
      </Field>
    </div>
  );
}

/** The controls for the members of an object. */
export function Members({
  members,
  draft,
  pointer,
  faults,
  onChange,
}: Omit<Props, "label" | "required" | "shape"> & { members: Member[] }) {
  return (
    <div class="saga-fields">
      {members.map(({ name, required, shape }, at) => (
        <Control
          key={name}
          label={shape.title ?? name}
          required={required}
          shape={shape}
          draft={draft[at] ?? ""}
          pointer={below(pointer, name)}
          faults={faults}
          onChange={(inner) => onChange(replaced(draft, at, inner))}
        />
      ))}
    </div>
  );
}

function Items({
  item,
  items,
  label,
  pointer,
  faults,
  onChange,
}: Props & { item: Shape; items: Draft[] }) {
  return (
    <>
      {items.map((draft, at) => (
        <div class="saga-item" key={at}>
          <Control
            label={`${label} ${at + 1}`}
            required
            shape={item}
            draft={draft}
            pointer={below(pointer, at)}
            faults={faults}
            onChange={(inner) => onChange(replaced(items, at, inner))}
          />
          <Button
            kind="quiet"
            small
            aria-label={`Remove ${label} ${at + 1}`}
            title="Remove"
            onClick={() => onChange(items.filter((_, index) => index !== at))}
          >
            <Icon name="cross" />
          </Button>
        </div>
      ))}
    </>
  );
}

function Group(props: Props) {
  const { label, required, shape, draft, pointer, faults, onChange } = props;
  const [fault, items] = [faults.get(pointer), Array.isArray(draft) ? draft : undefined];
  return (
    <fieldset class="saga-group saga-wide">
      <legend class="field-label">
        <Label {...props} />
      </legend>
      {shape.hint && <div class="muted small">{shape.hint}</div>}
      {items && shape.kind === "object" && <Members {...props} members={shape.members} />}
      {items && shape.kind === "list" && <Items {...props} item={shape.item} items={items} />}
      {fault && (
        <div class="field-error small" role="alert">
          {fault}
        </div>
      )}
      <div class="row">
        {shape.kind === "list" && (
          <Button small onClick={() => onChange([...(items ?? []), blank(shape.item)])}>
            Add to {label}
          </Button>
        )}
        {shape.kind === "object" && !items && (
          <Button small onClick={() => onChange(blank(shape))}>
            Add {label}
          </Button>
        )}
        {items && !required && (
          <Button small kind="quiet" onClick={() => onChange("")}>
            Leave out {label}
          </Button>
        )}
      </div>
    </fieldset>
  );
}

/** The control, or the group of controls, for one value. */
export function Control(props: Props) {
  const { kind } = props.shape;
  return kind === "object" || kind === "list" ? <Group {...props} /> : <Value {...props} />;
}
