// Lets a repeated map meet its first run, although a deployment has changed the name, keys or queue of a task.
// The server compares the queue, key values and data of each job. So a repeat takes the first two from the first run.

import { hasCode } from "../common/codes.js";
import type { ItemGroup, KeyValues } from "../common/types.js";
import type { Definition } from "./definition.js";
import { ignoring, otherQueues } from "./moves.js";
import type { NewJob } from "./options.js";
import type { Registry } from "./registry.js";

/** What is sent for a map. */
export interface MapJobs {
  members: NewJob[];
  merge?: NewJob;
}

export function underName(job: NewJob, task: string): NewJob {
  return { ...job, item: { ...job.item, key_values: { ...job.item.key_values, task } } };
}

export class Repeat {
  constructor(
    private readonly registry: Registry,
    private readonly task: Definition,
    private readonly id: string,
    private readonly signal?: AbortSignal,
  ) {}

  /** Returns the name under which the map exists, or else the present one. */
  async firstName(jobs: MapJobs): Promise<string> {
    const { name, names } = this.task;
    for (const alias of names.filter((other) => other !== name))
      if (await this.findGroup(alias, jobs)) return (await this.findGroup(name, jobs)) ? name : alias;
    return name;
  }

  /** After a conflict, returns the other forms of the map that are worth sending. Missing members stay as they are. */
  async likeFirstRun(name: string, jobs: MapJobs): Promise<MapJobs[]> {
    const group = await this.findGroup(name, jobs);
    if (!group) return [];
    const members = [...jobs.members];
    try {
      const results = this.registry.client.itemGroup(group.key_values).results({ limit: 1000, signal: this.signal });
      for await (const { index, queue, key_values } of results)
        if (members[index]) members[index] = await this.like(members[index], queue, key_values);
    } catch (error) {
      if (!hasCode(error, "FORBIDDEN", "ITEM_GROUP_CONFLICT", "ITEM_GROUP_NOT_FOUND")) throw error;
    }
    const hasChanged = members.some((job, at) => job !== jobs.members[at]);
    const merges = jobs.merge ? await this.mergesLike(group, jobs.merge) : [undefined];
    return merges.filter((merge) => hasChanged || merge !== jobs.merge).map((merge) => ({ members, merge }));
  }

  /** In a partitioned space, the server has added the partition key of the jobs to the key values of the group. */
  private async findGroup(task: string, { members, merge }: MapJobs): Promise<ItemGroup | undefined> {
    const [{ client }, { signal }] = [this.registry, this];
    const get = (keys?: KeyValues) => client.itemGroup({ ...keys, task, map: this.id }).get({ signal });
    return get()
      .catch(async (error) => {
        if (!hasCode(error, "PARTITION_KEY_MISSING")) throw error;
        const { key = "" } = await client.partitions.get({ signal });
        return get({ [key]: (members[0] ?? merge)?.item.key_values[key] ?? "" });
      })
      .catch(ignoring("ITEM_GROUP_NOT_FOUND", "FORBIDDEN"));
  }

  private async mergesLike(group: ItemGroup, merge: NewJob): Promise<NewJob[]> {
    const { queue } = group.merge ?? merge;
    const { jobs } = this.registry.client.queue(queue);
    const known = await (
      group.merge && jobs.get(group.merge.item, { signal: this.signal })
    )?.catch(ignoring("FORBIDDEN", "ITEM_NOT_FOUND", "QUEUE_NOT_FOUND"));
    if (known) return [await this.like(merge, queue, known.key_values)];
    // The merge is not added yet, or cannot be read.
    const { names } = this.registry.tasks.get(merge.task)!;
    return Promise.all(names.map((task) => this.like(merge, queue, { ...merge.item.key_values, task })));
  }

  /** Places a job like a known one, unless that belongs to another task. A key that both have must still be equal. */
  private async like(job: NewJob, queue: string, known: KeyValues): Promise<NewJob> {
    const [task, own] = [this.registry.tasks.get(job.task)!, job.item.key_values];
    if (!task.names.includes(known.task as string)) return job;
    if (queue !== job.queue && !(await otherQueues(this.registry, task, this.signal)).includes(queue)) return job;
    const keys = Object.keys(known);
    const hasSameKeys = keys.length === Object.keys(own).length && keys.every((key) => key in own);
    if (queue === job.queue && hasSameKeys && known.task === own.task) return job;
    const key_values = Object.fromEntries(keys.map((key) => [key, (key === "task" ? known : own)[key] ?? known[key]!]));
    return { ...job, queue, item: { ...job.item, key_values } };
  }
}
