/** Who looks at the page. The token lives in a cookie that scripts cannot read. */
import { ApiError, get, loginDemands, post, request } from "./client";
import { beginSignOn, finishSignOn } from "./signOn";
import { createStore, useStore } from "./store";

const ASK_AGAIN_MS = 2000;

/** What a viewer may do. Each role includes those before it. */
export type Role = "read" | "write" | "operate";

/** The answer of `GET /v1/login`. */
export interface Viewer {
  name?: string;
  role: Role;
  /** Whether the node asks for tokens at all. */
  tokens: boolean;
  /** What the token is limited to. */
  scope?: { resources?: string[]; sagas?: string[]; prefixes?: string[] };
  without_payloads?: boolean;
  /** Whether the node runs with `--dev`. */
  dev?: boolean;
  /** Only for one who has signed on. */
  expires_at_ms?: number;
}

interface Session {
  /** `null` if nobody is logged in, and absent until the node has said. */
  viewer?: Viewer | null;
  /** Whether the last login was ended on purpose, and has not merely expired. */
  isLoggedOut?: boolean;
  error?: ApiError;
}

export const session = createStore<Session>({});

/** Why the node has not confirmed this tab's last logout. */
export const logoutFailure = createStore("");

type Change = "login" | "logout";

/** The other tabs that share the cookie. Each path prefix has its own. */
const otherTabs = new BroadcastChannel(`handfast-login ${location.pathname}`);

/** After a logout the cookie is gone, so the node cannot tell it from an expiry. */
let lastChange: Change = "login";
let timer: number | undefined;
/** The numbers of the last request for the viewer, and of the last one whose response was used. */
const requests = { sent: 0, used: 0 };

function note(change: Change): void {
  lastChange = change;
  if (change === "login") logoutFailure.set("");
}

function announce(change: Change): void {
  note(change);
  otherTabs.postMessage(change);
}

function show(viewer: Viewer): void {
  const before = session.get().viewer;
  session.set({ viewer });
  // Data and open dialogs belong to the viewer who has loaded them.
  if (before && before.name !== viewer.name) location.reload();
}

async function askForLogin(refusal: ApiError): Promise<void> {
  const isLoggedOut = lastChange === "logout" || refusal.problem?.code === "logged_out";
  const hasSignedOn = session.get().viewer?.expires_at_ms !== undefined;
  session.set({ viewer: null, isLoggedOut });
  // An issuer's tokens may last only minutes, and it knows the viewer still.
  if (hasSignedOn && !isLoggedOut) await beginSignOn().catch(() => undefined);
}

/** Asks the node who the viewer is, until it answers. */
export async function findViewer(): Promise<void> {
  const number = ++requests.sent;
  const found = await get<Viewer>("v1/login").catch((error: ApiError) => error);
  // An earlier request may have had an earlier cookie.
  if (number < requests.used) return;
  requests.used = number;
  if (!(found instanceof ApiError)) return show(found);
  // 403: the issuer's token gives no role any more.
  if (found.status === 401 || found.problem?.code === "forbidden") return askForLogin(found);
  session.set({ ...session.get(), error: found });
  clearTimeout(timer);
  timer = window.setTimeout(() => void findViewer(), ASK_AGAIN_MS);
}

loginDemands.subscribe(() => void findViewer());

otherTabs.addEventListener("message", ({ data }: MessageEvent<Change>) => {
  note(data);
  void findViewer();
});

/** Finds the viewer of a page that has just loaded, perhaps on its way back from the issuer. */
export async function findFirstViewer(): Promise<void> {
  if (await finishSignOn().catch(() => false)) announce("login");
  await findViewer();
}

/** Trades the token for the cookie. */
export async function logIn(token: string): Promise<void> {
  await post("v1/login", { token });
  announce("login");
  await findViewer();
}

/** Has the node end the login. It removes the cookie even if it cannot record that. */
export async function logOut(): Promise<void> {
  logoutFailure.set("");
  // Also before, because another tab may be refused sooner than this one gets its response.
  announce("logout");
  try {
    await request("DELETE", "v1/login");
    session.set({ viewer: null, isLoggedOut: true });
  } catch (caught) {
    logoutFailure.set((caught as ApiError).message);
  }
  announce("logout");
  await findViewer();
}

/** The viewer's role. */
export function useRole(): Role {
  return useStore(session).viewer?.role ?? "read";
}

/** The viewer's scope, if the token has one. */
export function useScope(): Viewer["scope"] {
  return useStore(session).viewer?.scope;
}

/** Whether the viewer has this role or a higher one. */
export function useCan(needed: Role): boolean {
  const order: Role[] = ["read", "write", "operate"];
  return order.indexOf(useRole()) >= order.indexOf(needed);
}
