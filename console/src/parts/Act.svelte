<!-- A button for an action. Those who may not do this do not see it. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import type { HTMLButtonAttributes } from 'svelte/elements'
  import { permissions } from '../lib/permissions.svelte'

  interface Props extends HTMLButtonAttributes {
    /** The permission that the action needs, or all of several. */
    needs: string | string[]
    queue?: string
    children: Snippet
  }
  let { needs, queue, children, ...others }: Props = $props()
</script>

{#if [needs].flat().every((permission) => permissions.has(permission, queue))}<button {...others}>{@render children()}</button>{/if}
