name: order
version: 1
deadline: 7d
input: { required: [card, amount, item, address] }
branches:
  - { name: charge, resource: payments, kind: step, responses: { refused: [402] },
      do: { call: POST /charges, body: { card: "{{input.card}}", amount: "{{input.amount}}" } },
      undo: POST /refunds }
  - { name: reserve, resource: warehouse, kind: step,
      do: { call: POST /reservations, body: { item: "{{input.item}}" } },
      undo: POST /releases }
  - { name: book, resource: courier, kind: step,
      do: { call: POST /bookings, body: { address: "{{input.address}}" } },
      undo: POST /cancellations }
