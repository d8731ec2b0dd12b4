// Starts real Willow servers for tests, with Node.js. It runs the program in the environment variable WILLOW_BIN, or
// else that of the package willow-server, or else the `willow` in the PATH.

import { type ChildProcess, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { createSocket, type Socket } from "node:dgram";
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve as resolvePath } from "node:path";

import type { ClusterInfo } from "./common/types.js";

/** The longest wait until a server works, even on a busy machine, in ms. */
const startTimeout = 120_000;

/** The longest wait for a server to end by itself, in ms. It gives running requests 10 s. */
const stopTimeout = 15_000;

/** The pause between two checks, in ms. */
const pollInterval = 10;

/** The Raft group that has the data of a new cluster. */
const dataGroup = 1;

/** The ports that can be reserved. Ephemeral ports are higher, so no client takes the port of a restarting server. */
const [firstPort, lastPort] = [10_000, 32_767];

/** A running server with data of its own. */
export class Server {
  private readonly program = findProgram();
  private readonly folder = mkdtempSync(join(tmpdir(), "willow-"));
  private process!: ChildProcess;

  /** Its address for clients. With port 0, it is complete when `wait` has returned. */
  readonly url: string;

  private constructor(private readonly options: string[]) {
    this.url = `http://${options[options.indexOf("--listen") + 1]}`;
  }

  /** Starts a server with more options of `willow server`, if you like. Stop it at the end. */
  static async start(...options: string[]): Promise<Server> {
    const host = ownHost();
    // Nothing else uses this host, so the port stays free while the server restarts.
    if (host && !hasAddress(options)) options.push("--listen", `${host}:0`);
    const server = await Server.launch(...options);
    await server.wait();
    return server;
  }

  /** Starts a server without waiting for it. */
  static async launch(...options: string[]): Promise<Server> {
    if (!hasAddress(options)) options.push("--listen", await freeAddress());
    const server = new Server(options);
    server.run();
    process.once("exit", () => server.process.kill("SIGKILL"));
    return server;
  }

  private run(): void {
    const log = openSync(join(this.folder, "log"), "a");
    const common = ["server", "--data-dir", join(this.folder, "data")];
    this.process = spawn(this.program.path, [...common, ...this.options], {
      stdio: ["ignore", log, log],
    });
    this.process.on("error", () => {
      // `wait` reports it.
    });
    closeSync(log);
  }

  /** Whether the server runs. */
  get isRunning(): boolean {
    return this.process.pid !== undefined && this.process.exitCode === null && this.process.signalCode === null;
  }

  /** What the server has written so far. */
  get log(): string {
    return readFileSync(join(this.folder, "log"), "utf8");
  }

  /** Waits until the server works. */
  async wait(): Promise<void> {
    if (!this.process.pid) {
      const cure = "install the package willow-server, or set WILLOW_BIN to the binary's path";
      throw new Error(`the willow binary was not found; ${cure}`, { cause: this.program.failure });
    }
    await waitUntil(async () => {
      if (!this.isRunning) throw new Error(`the server has ended:\n${this.log}`);
      if (this.url.endsWith(":0") && !this.readAddress()) return false;
      return (await fetch(`${this.url}/readyz`).catch(() => undefined))?.ok ?? false;
    }, `${this.url} to be ready`);
  }

  /** Takes the address from the log, also for restarts. Returns false if the server has not printed it yet. */
  private readAddress(): boolean {
    const address = /^willow listens on \w+:\/\/(\S+)\n/m.exec(this.log)?.[1];
    if (!address) return false;
    this.options[this.options.indexOf("--listen") + 1] = address;
    Object.assign(this, { url: `http://${address}` });
    return true;
  }

  /** Kills the server at once, whatever it is doing. */
  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    if (!this.isRunning) return;
    const ended = new Promise((resolve) => this.process.once("exit", resolve));
    this.process.kill(signal);
    await ended;
  }

  /** Kills the server if it runs, starts it again with the same data and address, and waits until it works. */
  async restart(): Promise<void> {
    await this.kill();
    this.run();
    await this.wait();
  }

  /** Lets the server end by itself, but only for some time. Then it deletes the data. */
  async stop(): Promise<void> {
    const timer = setTimeout(() => this.process.kill("SIGKILL"), stopTimeout);
    await this.kill("SIGINT");
    clearTimeout(timer);
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** Several servers that replace each other. */
export class Cluster {
  constructor(readonly nodes: Server[]) {}

  /** Starts a cluster, and waits until all of its nodes vote. Stop it at the end. */
  static async start(size = 3): Promise<Cluster> {
    const peers = await Promise.all(Array.from({ length: size }, () => freeAddress()));
    const nodes = peers.map((peer, index) => {
      const others = peers.filter((other) => other !== peer).join(",");
      const bootstrap = index === 0 ? ["--bootstrap"] : [];
      return Server.launch("--peer-listen", peer, "--peer-insecure", "--join", others, ...bootstrap);
    });
    const cluster = new Cluster(await Promise.all(nodes));
    await cluster.repair();
    return cluster;
  }

  /** Starts the nodes that were killed, and waits until all nodes vote. */
  async repair(): Promise<void> {
    await Promise.all(this.nodes.map((node) => (node.isRunning ? node.wait() : node.restart())));
    const areAll = (roles: [string, string][]) =>
      roles.filter(([, role]) => role === "follower").length === this.nodes.length - 1;
    await waitUntil(async () => areAll(await this.roles()), "all nodes to vote");
  }

  /** The addresses of all nodes, as clients accept them. */
  get urls(): string {
    return this.nodes.map((node) => node.url).join(",");
  }

  /** Returns the node that leads. This waits until there is one. */
  async leader(): Promise<Server> {
    let leader: string | undefined;
    await waitUntil(
      async () => (leader = (await this.roles()).find(([, role]) => role === "leader")?.[0]) !== undefined,
      "a leader",
    );
    return this.nodes.find((node) => node.url === leader)!;
  }

  /** Returns the addresses of the nodes that work, with their roles. */
  private async roles(): Promise<[string, string][]> {
    const response = await fetch(`${this.nodes.find((node) => node.isRunning)!.url}/v1/cluster`).catch(() => undefined);
    if (!response?.ok) return [];
    const { nodes }: ClusterInfo = await response.json();
    const ready = nodes.filter((node) => node.health === "ready");
    return ready.flatMap((node) =>
      (node.groups ?? [])
        .filter(({ group }) => group === dataGroup)
        .map(({ role }) => [node.client_url!, role] as [string, string]),
    );
  }

  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()));
  }
}

/** Polls a condition until it is true. */
export async function waitUntil(isTrue: () => boolean | Promise<boolean>, what: string): Promise<void> {
  // A test may have replaced `performance.now`.
  for (const end = process.uptime() + startTimeout / 1000; process.uptime() < end;) {
    if (await isTrue()) return;
    await new Promise((resolve) => setTimeout(resolve, pollInterval));
  }
  throw new Error(`timed out waiting for ${what}`);
}

/** Returns the program to start. `failure` says why the package willow-server did not supply it. */
function findProgram(): { path: string; failure?: unknown } {
  if (process.env.WILLOW_BIN) return { path: process.env.WILLOW_BIN };
  let failure: unknown;
  // The package is a dependency of the application, not of this client.
  for (const origin of ["package.json", ...process.argv.slice(1, 2)]) {
    try {
      const server: { program(): string } = createRequire(resolvePath(origin))("willow-server");
      return { path: server.program() };
    } catch (error) {
      failure ??= error;
    }
  }
  // On a platform without a package, the user may have built the program.
  return { path: "willow", failure };
}

function hasAddress(options: string[]): boolean {
  return options.slice(0, -1).includes("--listen");
}

/**
 * Returns a random loopback address, if the system routes all of 127.0.0.0/8 and no HTTP proxy is in use. `NO_PROXY`
 * usually lists only 127.0.0.1, so requests to another address would go to the proxy.
 */
function ownHost(): string | undefined {
  const hasProxy = ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"].some((name) => process.env[name]);
  if (process.platform !== "linux" || hasProxy) return undefined;
  return `127.${randomInt(1, 255)}.${randomInt(1, 255)}.${randomInt(1, 255)}`;
}

/** The newest reservations of this process. */
const reservations: Socket[] = [];
const mostReservations = 256;

/**
 * Reserves an address on loopback, so that no other test takes it before its server listens, or while it restarts. The
 * reservation is a UDP socket on the same port.
 */
function freeAddress(host = ownHost() ?? "127.0.0.1", tries = 100): Promise<string> {
  const port = randomInt(firstPort, lastPort + 1);
  return new Promise((resolve, reject) => {
    const reservation = createSocket("udp4").unref();
    const tryAnother = (error: Error) => {
      reservation.close();
      if (tries) resolve(freeAddress(host, tries - 1));
      else reject(error);
    };
    const reserve = () => {
      if (reservations.push(reservation) > mostReservations) reservations.shift()?.close();
      resolve(`${host}:${port}`);
    };
    reservation.once("error", tryAnother).bind({ port, address: host, exclusive: true }, () => {
      const listener = createServer().once("error", tryAnother);
      listener.listen(port, host, () => listener.close(reserve));
    });
  });
}
