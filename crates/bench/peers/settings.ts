// The settings that the benchmark passes in the environment.

/** The only address that the programs listen on or call. */
export const HOST = "127.0.0.1";

/** Returns a setting, or throws if it is missing. */
export function setting(name: string): string {
  const value = process.env[name];
  if (!value) {
    throw new Error(`the environment variable ${name} is not set`);
  }
  return value;
}
