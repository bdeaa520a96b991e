// Starts a node and a small service, and books a room under a lock.
import { once } from "node:events";
import { createServer } from "node:http";

import { AbortedError } from "handfast";
import { startNode } from "handfast/testing";

const hotel = createServer((request, response) => {
  const isFull = request.url === "/rooms/13";
  response.writeHead(isFull ? 422 : 200).end(JSON.stringify({ price: 90 }));
});
await once(hotel.listen(0, "127.0.0.1"), "listening");
const resources = { hotel: `service+http://127.0.0.1:${hotel.address().port}` };
const node = await startNode({ resources });
const hf = node.client;

function book(gid, room) {
  return hf.transaction(gid, async (tx) => {
    const step = { do: `PUT /rooms/${room}`, undo: `DELETE /rooms/${room}` };
    const { price } = await tx.step("book", "hotel", step);
    await tx.events("log", { events: [{ stream: gid, type: "Booked", data: { price } }] });
    return price;
  });
}

try {
  await hf.withLock("bookings", {}, async () => {
    console.log("price:", (await book("trip-1", 7)).value);
    console.log("ran again:", (await book("trip-1", 7)).ran);
    await book("trip-2", 13);
  });
} catch (error) {
  if (!(error instanceof AbortedError)) throw error;
  console.log("aborted:", error.code);
} finally {
  await node.stop();
  hotel.close();
}
