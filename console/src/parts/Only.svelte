<!-- Shows only what has one of some values of a field. A second click shows the others again. -->
<script lang="ts">
  import { route } from '../lib/route.svelte'
  import { hasField, withField } from '../lib/text'

  let { field, values }: { field: string; values: Record<string, string> } = $props()
  const query = $derived(route.param('q'))
</script>

<span class="quiet">Only</span>
{#each Object.entries(values) as [value, label] (value)}
  {@const isOn = hasField(query, field, value)}
  <a class="pill {value}" aria-current={isOn} href={route.with({ q: withField(query, field, isOn ? undefined : value), page: undefined })}>{label}</a>
{/each}
