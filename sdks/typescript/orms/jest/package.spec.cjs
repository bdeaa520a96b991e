const { AbortedError, Handfast, UnreachableError, template } = require("handfast");
const { startNode } = require("handfast/testing");

test("a block runs on a real node", async () => {
  for (const path of ["express", "web", "events"]) require(`handfast/${path}`);
  const node = await startNode({ literalStrings: true });
  try {
    const events = [{ stream: "a", type: "Placed", data: { id: template("{{input.id}}") } }];
    const block = (tx) => tx.events("log", { events, expect: "none" });
    const options = { input: { id: 7 }, ack: "applied" };
    await node.client.transaction("first", block, options);
    expect((await node.client.events.page({})).events[0].data).toEqual({ id: 7 });
    await expect(node.client.transaction("again", block, options)).rejects.toThrow(AbortedError);
  } finally {
    await node.stop();
  }
  const away = new Handfast(node.url, { timeoutMs: 0 });
  await expect(away.get("first")).rejects.toThrow(UnreachableError);
});
