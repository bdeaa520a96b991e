import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { ApiError } from "../api";
import { logIn, logoutFailure, session } from "../api/login";
import { beginSignOn, findSignOn, signOnFailure } from "../api/signOn";
import { useStore } from "../api/store";
import { Button, Card, Field, Notice, PageHeader } from "../ui";
import { Brand } from "./Sidebar";

const UNKNOWN_TOKEN = "The node does not know this token. Check that you pasted all of it.";
const NO_COOKIE =
  "The token is right, but the browser did not keep the cookie. Allow cookies here.";

/** A card in the middle of an empty page. */
export function Entrance({ children }: { children: ComponentChildren }) {
  return (
    <main class="entrance">
      <Brand />
      <Card>{children}</Card>
    </main>
  );
}

/** The way to the company's sign-in, if the node has one. */
function SignOnChoice() {
  const [isOffered, setOffered] = useState(false);
  const failure = useStore(signOnFailure);
  const fail = (error: Error) => signOnFailure.set(error.message);
  useEffect(() => {
    findSignOn().then(
      ({ url }) => setOffered(url !== undefined),
      (error: ApiError) => {
        if (error.problem?.code !== "issuer_unavailable") return;
        setOffered(true);
        signOnFailure.set(error.message);
      },
    );
  }, []);
  return (
    <>
      {failure && (
        <div role="alert">
          <Notice tone="danger" title="Single sign-on has failed">
            {failure}
          </Notice>
        </div>
      )}
      {isOffered && (
        <Button kind="primary" onClick={() => void beginSignOn().catch(fail)}>
          Sign in with single sign-on
        </Button>
      )}
    </>
  );
}

function UnconfirmedLogout() {
  const failure = useStore(logoutFailure);
  if (!failure) return null;
  return (
    <div role="alert">
      <Notice tone="warn" title="The node did not confirm the logout">
        <p>This browser is logged out, but a copy of its cookie may work until it expires.</p>
        <p>Cause: {failure}</p>
      </Notice>
    </div>
  );
}

/** Asks for a token. The address stays, so a link leads to its page after the login. */
export function LoginPage() {
  const input = useRef<HTMLInputElement>(null);
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  useLayoutEffect(() => input.current?.focus(), []);
  const submit = async (event: Event) => {
    event.preventDefault();
    setBusy(true);
    setError("");
    try {
      await logIn(input.current?.value.trim() ?? "");
      const after = session.get();
      if (!after.viewer) setError(after.error?.message ?? NO_COOKIE);
    } catch (caught) {
      const { status, message } = caught as ApiError;
      setError(status === 401 ? UNKNOWN_TOKEN : message);
      input.current?.select();
    }
    setBusy(false);
  };
  const hint = (
    <>
      Tokens are in the setting <code>auth.tokens</code>.
    </>
  );
  return (
    <Entrance>
      <form class="stack" method="post" onSubmit={(event) => void submit(event)}>
        <PageHeader title="Log in" description="Your token decides what you may see and do." />
        <UnconfirmedLogout />
        <SignOnChoice />
        <Field label="Token" hint={hint} error={error}>
          <input
            ref={input}
            type="password"
            required
            autocomplete="current-password"
            aria-invalid={error !== ""}
          />
        </Field>
        <Button type="submit" kind="primary" busy={busy}>
          Log in
        </Button>
      </form>
    </Entrance>
  );
}
