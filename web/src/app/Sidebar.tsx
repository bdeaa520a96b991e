import { logOut, logoutFailure, type Viewer } from "../api/login";
import { useStore } from "../api/store";
import { href, useRoute } from "../router";
import { Button, Icon, type IconName } from "../ui";
import { ThemeChoice } from "./ThemeChoice";

const SECTIONS: { section: string; label: string; icon: IconName; under?: string }[] = [
  { section: "", label: "Overview", icon: "pulse" },
  { section: "transactions", label: "Transactions", icon: "exchange", under: "Coordination" },
  { section: "sagas", label: "Sagas", icon: "steps" },
  { section: "workers", label: "Workers", icon: "inbox" },
  { section: "locks", label: "Locks", icon: "lock" },
  { section: "keys", label: "Keys", icon: "key" },
  { section: "streams", label: "Streams", icon: "layers", under: "Events" },
  { section: "groups", label: "Groups", icon: "fork" },
  { section: "flows", label: "Flows", icon: "causes" },
  { section: "projections", label: "Projections", icon: "table" },
  { section: "audit", label: "Audit trail", icon: "person", under: "Operators" },
];

/** The product's sign and name. */
export function Brand() {
  return (
    <a class="brand" href={href("")}>
      <img src="./icon.svg" alt="" width={24} height={24} />
      Handfast
    </a>
  );
}

/** The navigation. On a narrow screen it covers the page while it is `open`. */
export function Sidebar(props: { viewer: Viewer; open: boolean; onClose: () => void }) {
  const here = useRoute().section.replace(/^overview$/, "");
  return (
    <nav class={props.open ? "side open" : "side"} aria-label="Main">
      <div class="side-inner">
        <Brand />
        {SECTIONS.map(({ section, label, icon, under }) => (
          <div key={section}>
            {under && <div class="nav-title">{under}</div>}
            <a
              class="nav-link"
              href={href(section)}
              aria-current={section === here ? "page" : undefined}
              onClick={props.onClose}
            >
              <Icon name={icon} />
              {label}
            </a>
          </div>
        ))}
        <div class="side-foot">
          <ThemeChoice />
          <Who viewer={props.viewer} />
        </div>
      </div>
    </nav>
  );
}

function Who({ viewer }: { viewer: Viewer }) {
  const failed = useStore(logoutFailure) !== "";
  return (
    <>
      <div class="viewer">
        <Icon name="person" />
        <div>
          <span class="truncate">{viewer.name ?? "No login needed"}</span>
          <span class="muted small">Role: {viewer.role}</span>
          {viewer.without_payloads && <span class="muted small">Only states and names</span>}
          {Object.entries(viewer.scope ?? {}).map(([list, names]) => (
            <span key={list} class="muted small truncate" title={names.join(", ")}>
              Only {list}: {names.join(", ") || "none"}
            </span>
          ))}
        </div>
        {viewer.tokens && (
          <Button
            kind="quiet"
            small
            aria-label="Log out"
            title="Log out"
            onClick={() => void logOut()}
          >
            <Icon name="leave" />
          </Button>
        )}
      </div>
      {failed && (
        <p class="field-error small" role="alert">
          The node did not confirm it. You may still be logged in.
        </p>
      )}
    </>
  );
}
