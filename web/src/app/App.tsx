/** The frame around every page. */
import type { ComponentChildren } from "preact";
import { useErrorBoundary, useLayoutEffect, useRef, useState } from "preact/hooks";
import { following, refreshAll, staleness } from "../api/live";
import { session, type Viewer } from "../api/login";
import { useStore } from "../api/store";
import { useRoute } from "../router";
import { Button, clock, Code, ErrorState, Icon, Loading, Notice, PageHeader } from "../ui";
import { Entrance, LoginPage } from "./Login";
import { pageOf } from "./pages";
import { SearchBox } from "./SearchBox";
import { Sidebar } from "./Sidebar";

/** The console, or the login that stands before it. */
export function App() {
  const { viewer, error } = useStore(session);
  if (viewer) return <Frame viewer={viewer} />;
  if (viewer === null) return <LoginPage />;
  if (!error) return <Loading />;
  return (
    <Entrance>
      <PageHeader title="Waiting for the node" description="This page keeps trying." />
      <ErrorState error={error} />
    </Entrance>
  );
}

function Frame({ viewer }: { viewer: Viewer }) {
  const route = useRoute();
  const stale = useStore(staleness) !== undefined;
  const [menu, setMenu] = useState(false);
  const main = useRef<HTMLElement>(null);
  const place = `${route.section}/${route.name ?? ""}`;
  const shown = useRef(place);
  useLayoutEffect(() => setMenu(false), [route]);
  useLayoutEffect(() => {
    if (shown.current === place) return;
    shown.current = place;
    // As after a page load: the keyboard and a screen reader begin at the new content.
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [place]);
  const skip = (event: Event) => {
    event.preventDefault();
    main.current?.focus();
  };
  return (
    <div class="frame">
      <a class="skip button" href="#content" onClick={skip}>
        Skip to content
      </a>
      <Sidebar viewer={viewer} open={menu} onClose={() => setMenu(false)} />
      <div>
        <header class="top">
          <div class="top-bar">
            <span class="menu-button">
              <Button
                kind="quiet"
                aria-label="Menu"
                aria-expanded={menu}
                onClick={() => setMenu(!menu)}
              >
                <Icon name={menu ? "cross" : "menu"} />
              </Button>
            </span>
            <SearchBox />
            <Liveness stale={stale} />
          </div>
          {viewer.dev && <DevelopmentBanner />}
          <div aria-live="polite">
            <StaleBanner />
          </div>
        </header>
        <main id="content" ref={main} tabIndex={-1} class={stale ? "page outdated" : "page"}>
          <Boundary key={place}>{pageOf(route)}</Boundary>
        </main>
      </div>
    </div>
  );
}

function Liveness({ stale }: { stale: boolean }) {
  if (!useStore(following) && !stale) return null;
  return (
    <span class={`liveness small ${stale ? "tone-warn" : "tone-ok"}`}>
      <Icon name={stale ? "warning" : "pulse"} />
      {stale ? "Stale" : "Live"}
    </span>
  );
}

function DevelopmentBanner() {
  return (
    <div class="banner">
      <Notice>
        <strong>This node is for development.</strong> A changed saga replaces its version.
      </Notice>
    </div>
  );
}

function StaleBanner() {
  const stale = useStore(staleness);
  if (!stale) return null;
  return (
    <div class="banner">
      <Notice
        tone="warn"
        actions={
          <Button small onClick={refreshAll}>
            Try now
          </Button>
        }
      >
        <strong>Not live.</strong> {stale.reason.replace(/\.?$/, ".")}{" "}
        {stale.since !== undefined && `What you see is from ${clock(stale.since)}. `}
        The page keeps trying.
      </Notice>
    </div>
  );
}

/** Keeps the navigation working when a page cannot be drawn. */
function Boundary({ children }: { children: ComponentChildren }) {
  const [error, reset] = useErrorBoundary((thrown) => console.error(thrown)) as [
    unknown,
    () => void,
  ];
  if (!error) return <>{children}</>;
  return (
    <>
      <PageHeader title="This page cannot be shown" />
      <Notice
        tone="danger"
        title="The console has a fault"
        actions={
          <Button small onClick={reset}>
            Try again
          </Button>
        }
      >
        If the node was upgraded, reload the page. The command line shows the same data.
      </Notice>
      {error instanceof Error && <Code block text={String(error)} />}
    </>
  );
}
