// Chooses the server for a call, as clients/POLICY.md specifies. Every node routes, so a wrong guess costs only a hop.

import type { CheckEntry, PartitionMap } from "../common/types.js";
import type { Call } from "./call.js";

/** The delay of the first refresh, which spares short-lived programs the request, and of one after a failure, in ms. */
const refreshSoon = 1000;
const refresh = 10_000;
const refreshUnpartitioned = 60_000;
export const refreshTimeout = 5000;

/** How many spaces a client remembers. */
const maxRoutings = 1024;

const encoder = new TextEncoder();

/** Asks one server for the map of a space. It is `failed` if another server may succeed, and nothing if there is no map. */
export type FetchMap = (url: string) => Promise<PartitionMap | "failed" | undefined>;

/** The servers of a cluster. Calls use the current one until it fails, unless the leader of their partition is known. */
export class Servers {
  private index = 0;
  /** They are skipped as leaders, until they answer a probe. */
  private readonly failed = new Set<string>();
  private readonly routings = new Map<string, Routing>();

  constructor(readonly urls: string[]) {}

  get current(): string {
    return this.urls[this.index]!;
  }

  /** Goes on to the next server, unless another call has already done so. Returns whether there is one. */
  leave(url: string, space: string): boolean {
    this.failed.add(url);
    this.routings.get(space)?.refreshSoon();
    if (this.current === url) this.index = (this.index + 1) % this.urls.length;
    return this.urls.length > 1;
  }

  /** Returns the server for a call, and starts a refresh of the map if one is due. */
  choose(call: Call, space: string, fetchMap: FetchMap): string {
    if (this.urls.length === 1 || !space || space === "default" || space === "-") return this.current;
    if (!this.routings.has(space)) {
      if (this.routings.size >= maxRoutings) this.routings.clear();
      this.routings.set(space, new Routing());
    }
    const routing = this.routings.get(space)!;
    if (routing.claimRefresh()) this.refresh(routing, space, fetchMap).catch(() => routing.clear());
    const leader = routing.leaderFor(call);
    return leader && !this.failed.has(leader) ? leader : this.current;
  }

  private async refresh(routing: Routing, space: string, fetchMap: FetchMap): Promise<void> {
    const { current } = this;
    const map = await fetchMap(current);
    if (map === "failed") return void this.leave(current, space);
    if (!map?.key) return routing.clear();
    routing.learn(map, this.urls);
    for (const url of [...this.failed]) if (typeof (await fetchMap(url)) === "object") this.failed.delete(url);
  }
}

/** What a client knows about the partitions of one space. */
class Routing {
  private key?: string;
  private ranges: { first: number; leader?: string }[] = [];
  private refreshAt = performance.now() + refreshSoon;

  /** Returns whether the caller has to start a refresh. */
  claimRefresh(): boolean {
    const isDue = this.refreshAt <= performance.now();
    if (isDue) this.refreshAt = performance.now() + refresh;
    return isDue;
  }

  refreshSoon(): void {
    if (this.key) this.refreshAt = Math.min(this.refreshAt, performance.now() + refreshSoon);
  }

  /** Keeps only the leaders that are among the client's servers. */
  learn({ key, partitions, ranges }: PartitionMap, servers: string[]): void {
    const known = (url?: string) => servers.find((server) => server === url?.replace(/\/+$/, ""));
    const leaders = new Map(partitions.map(({ index, leader_url }) => [index, known(leader_url)]));
    this.ranges = ranges.map(({ first, partition }) => ({ first: Number(first), leader: leaders.get(partition) }));
    this.key = key;
  }

  clear(): void {
    this.key = undefined;
    this.refreshAt = performance.now() + refreshUnpartitioned;
  }

  leaderFor(call: Call): string | undefined {
    const hash = this.key ? hashOfCall(call, this.key) : undefined;
    if (hash === undefined) return undefined;
    let [low, high] = [0, this.ranges.length];
    while (high - low > 1) {
      const middle = (low + high) >> 1;
      if (this.ranges[middle]!.first <= hash) low = middle;
      else high = middle;
    }
    return this.ranges[low]?.leader;
  }
}

export function hashOfCall({ operation, path, body, key: requestId }: Call, key: string): number | undefined {
  if (operation.includes("/items/{item}")) return hashInId(path[1]);
  // Workers for all values are spread over the leaders.
  if (operation.endsWith("/dequeue")) return hashOfValue(body?.query?.where?.[key]?.eq ?? body?.request_id ?? requestId);
  const entry = body?.entries?.find?.((entry?: CheckEntry) => entry?.key_values?.[key] !== undefined);
  const subject = entry ?? (body?.items ?? body?.locks)?.[0] ?? body ?? {};
  if (subject.key_values) return hashOfValue(subject.key_values[key]);
  return hashInId(subject.item ?? subject.session ?? subject.hold);
}

/** Returns bytes 9 to 12 of the id of an item, a hold or a session. */
function hashInId(id: unknown): number | undefined {
  return typeof id === "string" && id.length === 36 ? parseInt(id.slice(21, 23) + id.slice(24, 30), 16) : undefined;
}

function hashOfValue(typed: unknown): number | undefined {
  const value = typed && typeof typed === "object" ? Object.values(typed)[0] : typed;
  if (typeof value === "string") return hashOfText(`s${value}`);
  return typeof value === "bigint" || Number.isSafeInteger(value) ? hashOfText(`n${value}`) : undefined;
}

/** FNV-1a, then the finalizer of MurmurHash3. */
function hashOfText(text: string): number {
  let hash = 0x811c9dc5;
  for (const byte of encoder.encode(text)) hash = Math.imul(hash ^ byte, 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
