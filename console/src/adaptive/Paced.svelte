<!-- A mark for a bucket whose rule paces. A bucket does not say so itself. -->
<script lang="ts">
  import { read, type Bucket, type Rule } from '../lib/api'
  import { live } from '../lib/live.svelte'
  import { inWindow } from '../lib/text'
  import { isBreakerOpen, paces } from './adaptive'

  let { of }: { of: Bucket } = $props()
  const rateLimit = $derived(inWindow(of) && !isBreakerOpen(of) ? of.rule : undefined)
  const rule = live(() => {
    const id = rateLimit
    return async (signal) => (id ? read<Rule>(`/limiter/rules/${id}`, undefined, signal) : undefined)
  }, 30_000)
</script>

{#if rule.value && rule.value.id === rateLimit && paces(rule.value)}<span class="pill running" title="Starts are spread evenly over the window.">paced</span>{/if}
