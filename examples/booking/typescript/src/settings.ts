import pg from "pg";

/** The value of a variable that must be set. */
export function setting(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set: run ./start`);
  return value;
}

export const pool = new pg.Pool({ connectionString: setting("BOOKING_DATABASE") });
pool.on("error", console.error);
