<!-- A table. If it is too wide, it scrolls sideways, also with the keyboard. On a phone, each row is a card. -->
<script lang="ts">
  import type { Snippet } from 'svelte'
  import { MediaQuery } from 'svelte/reactivity'

  /** `isSlim`: it has so few or short columns that it fits a tablet. */
  let { label, isSlim = false, children }: { label: string; isSlim?: boolean; children: Snippet } = $props()
  const isCards = $derived(new MediaQuery(`max-width: ${isSlim ? 42 : 48}rem`))

  /** Gives each cell the heading of its column, which a card shows before it. */
  function labelCells(table: HTMLTableElement) {
    function label() {
      const headings = [...(table.tHead?.rows[0]?.cells ?? [])].map(({ textContent }) => (textContent ?? '').replace(/[↓↑]/, '').trim())
      for (const cell of table.querySelectorAll('td:not([data-label])')) cell.setAttribute('data-label', headings[(cell as HTMLTableCellElement).cellIndex] ?? '')
    }
    const rows = new MutationObserver(label)
    rows.observe(table, { childList: true, subtree: true })
    label()
    return () => rows.disconnect()
  }
</script>

<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
<div role="region" aria-label={label} tabindex="0" class:cards={isCards.current}><table {@attach labelCells}>{@render children()}</table></div>

<style>
  div {
    position: relative; overflow-x: auto;
    /* A shadow at the side where there is more. */
    background: linear-gradient(90deg, var(--card) 30%, transparent) 0 / 3rem 100% no-repeat local,
      linear-gradient(270deg, var(--card) 30%, transparent) 100% / 3rem 100% no-repeat local,
      linear-gradient(90deg, var(--line), transparent) 0 / 1rem 100% no-repeat scroll,
      linear-gradient(270deg, var(--line), transparent) 100% / 1rem 100% no-repeat scroll;
  }
  div.cards { background: none; }
  .cards table, .cards :global(:is(thead, tbody)) { display: block; }
  .cards :global {
    tr { display: flex; flex-wrap: wrap; gap: .2rem .9rem; align-items: baseline; }
    tbody tr { padding: .65rem 0; border-top: 1px solid var(--line); }
    tbody tr:last-child { padding-bottom: .15rem; }
    th, td { display: block; padding: 0; border: 0; max-width: 100%; text-align: left; overflow-wrap: anywhere; }
    /* Only headings that order the list are of use here. */
    th:not(:has(a)), td.none { display: none; }
    th { padding-bottom: .4rem; }
    td::before { content: attr(data-label) " "; color: var(--quiet); font-size: .85rem; }
    td:is(:first-child:not(.named), .bare, .name, :has(> .pairs, > .pill:first-child, button))::before { content: none; }
    td:is(.name, .long) { min-width: 0; }
    tr:not(:has(.pairs)) > td.name { flex-basis: 100%; }
    /* What a row is comes first, and what it does in a new line. */
    tr:has(.pairs)::after { content: ""; flex-basis: 100%; order: 1; margin-top: -.2rem; }
    td:has(> .pairs) ~ td { order: 2; }
    thead tr:has(a)::before { content: "Order by"; color: var(--quiet); font-size: .82rem; }
    thead:not(:has(a)) + tbody tr:first-child { border-top: 0; padding-top: 0; }
  }
  @media (max-width: 36rem) {
    .cards :global(td:is(.name, .long, :has(> .pairs))) { flex-basis: 100%; }
  }
</style>
