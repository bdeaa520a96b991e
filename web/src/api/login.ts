/** Who looks at the page. The token lives in a cookie that scripts cannot read. */
import { type ApiError, get, loginDemands, post, request } from "./client";
import { beginSignOn } from "./signOn";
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

/** `viewer` is `null` if nobody is logged in, and absent until the node has said. */
export const session = createStore<{ viewer?: Viewer | null; error?: ApiError }>({});

let timer: number | undefined;

/** Asks the node who the viewer is, until it answers. */
export async function findViewer(): Promise<void> {
  try {
    session.set({ viewer: await get<Viewer>("v1/login") });
  } catch (caught) {
    const error = caught as ApiError;
    // 403: the issuer's token gives no role any more.
    if (error.status === 401 || error.problem?.code === "forbidden") {
      const hasExpired = session.get().viewer?.expires_at_ms !== undefined;
      session.set({ viewer: null });
      // An issuer's tokens may last only minutes, and it knows the viewer still.
      if (hasExpired) await beginSignOn().catch(() => undefined);
      return;
    }
    session.set({ ...session.get(), error });
    clearTimeout(timer);
    timer = window.setTimeout(() => void findViewer(), ASK_AGAIN_MS);
  }
}

loginDemands.subscribe(() => void findViewer());

/** Trades the token for the cookie. */
export async function logIn(token: string): Promise<void> {
  await post("v1/login", { token });
  await findViewer();
}

/** Has the node delete the cookie. */
export async function logOut(): Promise<void> {
  await request("DELETE", "v1/login");
  session.set({ viewer: null });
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
