/** Registered workers and their apps, for the screens that show them beside something else. */
import { read, Refusal, type RegisteredWorker } from '../lib/api'
import { live } from '../lib/live.svelte'
import { permissions } from '../lib/permissions.svelte'
import { backingOff } from '../lib/records'

/** The value is absent if the user may not read the whole space, or if the cluster is not fully upgraded. */
export const liveIfAvailable = <T>(path: '/workers' | '/apps', pause: number) =>
  live(() => {
    const mayRead = permissions.has('queues.read')
    return async (signal) => {
      try {
        return mayRead ? await read<T>(path, undefined, signal) : undefined
      } catch (error) {
        if (error instanceof Refusal && ['CHANGE_PENDING', 'ROUTE_NOT_FOUND'].includes(error.code)) return undefined
        throw error
      }
    }
  }, backingOff(pause))

export interface Capacity {
  workers: number
  slots: number
  busy: number
  free: number
}

/** The slots of these workers, or of those that serve a queue. A worker with several queues counts in each. */
export function capacityOf(all: RegisteredWorker[], queue?: string): Capacity {
  const workers = queue === undefined ? all : all.filter(({ tasks }) => tasks.some((task) => task.queue === queue))
  const sum = (of: (worker: RegisteredWorker) => number) => workers.reduce((sum, worker) => sum + of(worker), 0)
  return { workers: workers.length, slots: sum(({ slots }) => slots), busy: sum(({ busy }) => busy), free: sum(({ slots, busy }) => Math.max(0, slots - busy)) }
}
