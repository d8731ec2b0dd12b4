<!-- The app that declares a rule or a schedule, and its value if an operator has changed it. -->
<script lang="ts">
  import { route } from '../lib/route.svelte'
  import { visible } from '../lib/text'

  /** `value` is what the app declares, in words. It is absent if the app no longer declares anything. */
  let { of, value }: { of: { app: string; overridden: boolean }; value: string | undefined } = $props()
</script>

{#snippet app()}<a href={route.to(['workers'], { q: of.app })}>{visible(of.app)}</a>{/snippet}

<span class="quiet">
  {#if of.overridden}<span class="pill warn">operator’s change</span>{/if}
  {#if value === undefined}no longer declared by {@render app()}
  {:else if of.overridden}{@render app()} declares {value}
  {:else}declared by {@render app()}{/if}
</span>

<style>
  .quiet { overflow-wrap: anywhere; }
  a { color: inherit; }
</style>
