import pg from "pg";

/** The value of a variable that must be set. */
export function setting(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set: run ./start`);
  return value;
}

/** A pool for one of the shop's databases. */
export function connect(database: "STOCK" | "ORDERS" | "PAYMENTS"): pg.Pool {
  return new pg.Pool({ connectionString: setting(`SHOP_${database}`) }).on("error", console.error);
}
