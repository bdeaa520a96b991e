// A process that is started again when it dies, as a service manager would.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const LOG_LINES_MAX = 30;

export interface Command {
  program: string;
  args: string[];
  env?: NodeJS.ProcessEnv;
  /** The line of its output after which it works. */
  ready: RegExp;
  /** The user to run as. */
  user?: { uid: number; gid: number };
  /** The signal that ends it. */
  stop?: NodeJS.Signals;
}

export class Process {
  #child: ChildProcess | undefined;
  #ended: Promise<unknown> = Promise.resolve();
  #isStopped = false;
  #onReady = (): void => undefined;
  readonly #log: string[] = [];

  constructor(
    readonly name: string,
    private readonly command: Command,
    private readonly print: (line: string) => void,
  ) {}

  /** Waits until it is ready. Only a process that has been ready is started again. */
  async start(): Promise<void> {
    const ready = this.#ready();
    this.#spawn();
    if (!(await Promise.race([ready.then(() => true), this.#ended.then(() => false)]))) {
      throw new Error(`${this.name} did not start:\n${this.#log.join("\n")}`);
    }
    void this.#keepAlive();
  }

  /** Kills it as a crash would, and waits until it is back. */
  async crash(): Promise<void> {
    const ready = this.#ready();
    this.#child?.kill("SIGKILL");
    await ready;
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#child?.kill(this.command.stop ?? "SIGKILL");
    await this.#ended;
  }

  #ready(): Promise<void> {
    return new Promise((resolve) => (this.#onReady = resolve));
  }

  async #keepAlive(): Promise<void> {
    for (;;) {
      await this.#ended;
      await sleep(100);
      if (this.#isStopped) return;
      this.print(`${this.name} has died, and starts again`);
      this.#spawn();
    }
  }

  #spawn(): void {
    const { program, args, env, ready, user } = this.command;
    const child = (this.#child = spawn(program, args, { env, ...user }));
    this.#ended = new Promise((resolve) => child.once("close", resolve));
    child.on("error", (error) => this.#log.push(error.message));
    for (const input of [child.stdout, child.stderr]) {
      createInterface({ input }).on("line", (line) => {
        if (this.#log.push(line) > LOG_LINES_MAX) this.#log.shift();
        if (ready.test(line)) this.#onReady();
        else this.print(`${this.name}: ${line}`);
      });
    }
  }
}

/** Different ports of 127.0.0.1 that are free now. */
export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}
