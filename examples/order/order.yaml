name: order
version: 1
description: Take an order, charge the card, reserve what is ordered, book the courier.

input:
  type: object
  required: [order, item, quantity, card, address]
  additionalProperties: false
  properties:
    # The shop makes it up, so that an undo can name an order whose number was never answered.
    order: { type: string, minLength: 1 }
    item: { type: string }
    quantity: { type: integer, minimum: 1 }
    card: { type: string }
    address: { type: string }

deadline: 7d

# A step comes after the one before it. If one is refused, those before it are undone, the last one
# first. If one keeps failing for 30 s, the run pauses until `handfast tx retry`.
branches:
  - name: order
    resource: order
    kind: step
    do:
      call: POST /orders
      body:
        id: "{{input.order}}"
        item: "{{input.item}}"
        quantity: "{{input.quantity}}"
    undo: DELETE /orders/{{input.order}}
    # A service that is away is tried for 30 s. An undo goes on; after 500 tries a person is told.
    retry: &step { attempts: 40, within_ms: 30000, first_ms: 50, cap_ms: 1000, call_ms: 5000 }
    undo_retry: &after { attempts: 500, first_ms: 50, cap_ms: 1000, call_ms: 5000 }

  - name: payment
    resource: payment
    kind: step
    do:
      call: POST /charges
      body: { order: "{{input.order}}", card: "{{input.card}}", amount: "{{order.total}}" }
    undo: POST /charges/{{input.order}}/refund
    retry: *step
    undo_retry: *after

  - name: inventory
    resource: inventory
    kind: step
    do:
      call: POST /reservations
      body:
        order: "{{input.order}}"
        item: "{{input.item}}"
        quantity: "{{input.quantity}}"
    undo: DELETE /reservations/{{input.order}}
    retry: *step
    undo_retry: *after

  - name: shipping
    resource: shipping
    kind: step
    do:
      call: POST /shipments
      body:
        order: "{{input.order}}"
        warehouse: "{{inventory.warehouse}}"
        address: "{{input.address}}"
    undo: DELETE /shipments/{{input.order}}
    retry: *step
    undo_retry: *after

  # Leaves only when the decision to commit is durable, so nobody sees a confirmed order that is
  # taken back.
  - name: confirmation
    resource: order
    kind: deliver
    do: PUT /orders/{{input.order}}/confirmed
    retry: *after
