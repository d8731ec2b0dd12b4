import type { Space } from './api'
import { route } from './route.svelte'

/** The spaces of the cluster. `App.svelte` keeps them up to date. */
class Spaces {
  all = $state.raw<Space[]>([])
  /** Whether the space that is shown is partitioned. Such a space has no forecasts. */
  isPartitioned = $derived(this.all.some(({ name, partition_by }) => name === route.space && partition_by !== undefined))
}

export const spaces = new Spaces()
