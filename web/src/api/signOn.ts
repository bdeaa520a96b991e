/** Single sign-on: the way to the issuer and back. The token never passes through the page. */
import { get, post } from "./client";
import { createStore } from "./store";
import type { SignOn } from "./types";

const KEPT = "handfast-sign-on";

/** What the page keeps while the browser is at the issuer. */
interface Kept extends SignOn {
  hash: string;
}

/** Why the last sign-on has failed. */
export const signOnFailure = createStore("");

const ownAddress = () => location.origin + location.pathname;

/** Asks the node where to sign in. It has no `url` if there is no such place. */
export function findSignOn(): Promise<SignOn> {
  return get<SignOn>("v1/sign-on", { redirect_uri: ownAddress() });
}

/** Sends the browser to the issuer. */
export async function beginSignOn(): Promise<void> {
  const { url, state, verifier } = await findSignOn();
  if (!url) return;
  const kept: Kept = { state, verifier, hash: location.hash };
  sessionStorage.setItem(KEPT, JSON.stringify(kept));
  location.assign(url);
}

/** Trades the issuer's code for the cookie, if the browser has just come back. True on success. */
export async function finishSignOn(): Promise<boolean> {
  const query = new URLSearchParams(location.search);
  if (!query.has("state")) return false;
  const kept = JSON.parse(sessionStorage.getItem(KEPT) ?? "null") as Kept | null;
  sessionStorage.removeItem(KEPT);
  history.replaceState(null, "", ownAddress() + (kept?.hash ?? ""));
  dispatchEvent(new HashChangeEvent("hashchange"));
  const code = query.get("code");
  if (!kept || kept.state !== query.get("state")) {
    signOnFailure.set("This sign-in was not begun in this tab.");
  } else if (!code) {
    const why = query.get("error_description") ?? query.get("error") ?? "no reason";
    signOnFailure.set(`The issuer has refused: ${why}`);
  } else {
    const back = { code, verifier: kept.verifier, redirect_uri: ownAddress() };
    try {
      await post("v1/sign-on", back);
      return true;
    } catch (caught) {
      signOnFailure.set((caught as Error).message);
    }
  }
  return false;
}
