<!-- One field of a form. -->
<script lang="ts">
  import type { Field } from '../lib/ask.svelte'
  import { visible } from '../lib/text'

  let { of, value = $bindable() }: { of: Field; value: string | undefined } = $props()
  const id = $props.id()
  const common = $derived({ id, 'required': !of.isOptional && !of.isSeldom, 'aria-describedby': of.help && `${id}-help` })
  const asText = $derived({ placeholder: of.example, spellcheck: false, autocapitalize: 'none', autocomplete: 'off' } as const)
</script>

<div class:long={!of.isShort && !of.isSeldom} class:box={of.kind === 'box'}>
  <label for={id}>{visible(of.label)}</label>
  {#if of.choices}
    <select {...common} bind:value>{#each of.choices as [choice, label] (choice)}<option value={choice}>{visible(label)}</option>{/each}</select>
  {:else if of.kind === 'box'}
    <input {...common} type="checkbox" checked={Boolean(value)} onchange={(event) => (value = event.currentTarget.checked ? 'yes' : '')} />
  {:else if of.kind === 'lines'}
    <textarea {...common} {...asText} rows="2" bind:value></textarea>
  {:else}
    <input {...common} {...asText} type={of.kind ?? 'text'} bind:value />
  {/if}
  {#if of.help}<small id="{id}-help">{visible(of.help)}</small>{/if}
</div>

<style>
  div { display: grid; gap: .2rem; grid-template-columns: minmax(0, 1fr); align-content: start; }
  label { font-weight: 550; font-size: .92rem; overflow-wrap: anywhere; }
  small { color: var(--quiet); font-size: .82rem; overflow-wrap: anywhere; }
  textarea { resize: vertical; font: .9rem/1.5 ui-monospace, "SF Mono", Menlo, Consolas, monospace; }
  .long { grid-column: 1 / -1; }
  .box { grid-template-columns: auto minmax(0, 1fr); gap: .6rem; align-items: baseline; }
  .box label { order: 1; font-weight: 400; font-size: inherit; }
</style>
