<!-- Whether a rule is adaptive or paced. -->
<script lang="ts">
  import type { Rule } from '../lib/api'
  import { count } from '../lib/text'
  import { paces } from './adaptive'

  let { rule }: { rule: Rule } = $props()
  const { adaptive, burst = 1 } = $derived(rule)
</script>

{#if adaptive}<span class="pill running" title="The limit is a ceiling. Reports of overload lower it, and successes raise it.">adaptive</span>{/if}
{#if paces(rule)}<span class="pill running" title="Starts are spread evenly over the window.">paced{burst > 1 ? `, burst ${count(burst)}` : ''}</span>{/if}
