/** Reads whether a default of zod was declared as a function, which zod keeps in a closure. */

import type { Runtime, Session } from "node:inspector";

const HANDOVER = "handfast.getter";

/**
 * The source of the function behind the getter of a default, or `undefined` for a constant. The
 * session stays within the process, and opens no port.
 *
 * @throws if the runtime has no inspector.
 */
export function defaultSource(getter: unknown): string | undefined {
  const session = new (process.getBuiltinModule("node:inspector").Session)();
  // The inspector sees the main realm, which under Jest is not this one.
  const realm = process.getBuiltinModule("node:vm").runInThisContext("globalThis") as object;
  session.connect();
  try {
    Reflect.set(realm, Symbol.for(HANDOVER), getter);
    let own: Runtime.RemoteObject | undefined;
    const expression = `globalThis[Symbol.for("${HANDOVER}")]`;
    session.post("Runtime.evaluate", { expression }, (error, reply) => {
      if (!error) own = reply.result;
    });
    const scopes = propertiesOf(session, own).get("[[Scopes]]");
    const variables = propertiesOf(session, propertiesOf(session, scopes).get("0"));
    return [...variables.values()].find((value) => value?.type === "function")?.description;
  } finally {
    Reflect.deleteProperty(realm, Symbol.for(HANDOVER));
    session.disconnect();
  }
}

/** A session of the same thread replies before `post` returns. */
function propertiesOf(session: Session, object: Runtime.RemoteObject | undefined) {
  if (!object?.objectId) throw new Error("this runtime does not show closures");
  const properties = new Map<string, Runtime.RemoteObject | undefined>();
  const request = { objectId: object.objectId, ownProperties: true };
  session.post("Runtime.getProperties", request, (error, reply) => {
    if (error) return;
    const { result, internalProperties = [] } = reply as Runtime.GetPropertiesReturnType;
    for (const { name, value } of [...result, ...internalProperties]) {
      properties.set(name, value);
    }
  });
  return properties;
}
