<!-- The state of an adaptive limit in a few words. For a limit that has not adapted, this shows nothing. -->
<script lang="ts">
  import { isBreakerOpen, loweredText, probeText, type Adaptable } from './adaptive'

  let { of }: { of: Adaptable } = $props()
</script>

{#if of.adaptive && isBreakerOpen(of)}
  <span class="state bad"><b class="pill failed">breaker open</b> {probeText(of.adaptive)}</span>
{:else if of.adaptive}
  <span class="state quiet">limit {loweredText(of.adaptive, of)}</span>
{/if}

<style>
  .state { flex-basis: 100%; font-size: .87rem; font-variant-numeric: tabular-nums; }
  b { font-weight: 600; }
</style>
