/** Every page, with a text that it shows once it has the data of `fill`. */
export const PAGES = {
  "/": "stocktaking",
  "/transactions": "transfer-held",
  "/transactions/order-2001": "stocktaking",
  "/transactions/transfer-held": "debit",
  "/sagas": "refund",
  "/sagas/order": "reserve",
  "/workers": "No worker is running",
  "/locks": "jobs/nightly-report",
  "/keys": "51c7d2aa-unknown",
  "/streams": "order-1003",
  "/streams/order-1003": "OrderPaid",
  "/groups": "newsletter",
  "/groups/billing": "no tax rate",
  "/projections": "revenue",
  "/audit": "PUT /v1/sagas/order",
  "/search?q=order-100": "order-1003",
};
