<!-- Who waits for whom, from the top down: a lock or limit, who has it, what this one waits for, and how that ends. -->
<script lang="ts">
  import type { Chain, ChainLink } from '../lib/api'
  import type { After } from '../lib/ask.svelte'
  import { awaitedName, endOf, partyName } from '../lib/chain'
  import { otherPairs } from '../lib/common'
  import { QUEUE } from '../lib/pairs'
  import { route } from '../lib/route.svelte'
  import { count, duration, many } from '../lib/text'
  import Pairs from '../parts/Pairs.svelte'
  import Cure from './Cure.svelte'

  interface Props {
    chain: Chain
    /** Who waits for the first link. Without this, the chain begins with the link. */
    first?: string | undefined
    after: After
  }
  let { chain, first, after }: Props = $props()
  const PAIRS = 4
  const backTo = $derived(chain.end === 'circle' ? (chain.back_to ?? 0) : Infinity)
  const end = $derived(endOf(chain))
  /** The queue is named with the item below. */
  const pairsOf = ({ limit, party }: ChainLink) => otherPairs(limit?.key_values ?? {}, party?.queue ? { [QUEUE]: party.queue } : {})
</script>

<ol aria-label="Wait chain" class:has-circle={chain.end === 'circle'}>
  {#if first}<li><i class="dot party"></i><div><b>{first}</b></div></li>{/if}
  {#each chain.links as link, index (index)}
    {@const { limit, lock, result_of, party, others_stuck } = link}
    {@const isInCircle = index >= backTo}
    <li class:circle={isInCircle} class:back={index === backTo}>
      <i class="dot" style:background="var(--cause-{lock ? 'lock' : 'limit'})"></i>
      <div>
        <span class="quiet">{index ? 'who waits for the' : first ? 'waits for the' : 'The'}{result_of ? ' result of' : limit ? ' limit' : ''}</span>
        {#if result_of}
          <a href={route.to(['queues', result_of.queue, 'item', result_of.item])}>an item of {result_of.queue}</a>
          <Pairs pairs={otherPairs(result_of.key_values, limit?.key_values ?? {})} most={PAIRS} />
          {#if limit}<span class="quiet">which waits for the limit</span>{/if}
        {/if}
        {#if limit}
          <a href={route.to(['limits', limit.rule])}>{limit.rule_name}</a>
          {#if Object.keys(pairsOf(link)).length}<Pairs pairs={pairsOf(link)} most={PAIRS} />{/if}
          <small>{limit.limit || limit.used ? `${count(limit.used)} of ${count(limit.limit)} in use${limit.reserved ? ', the rest is reserved' : ''}` : 'allows nothing'}</small>
        {:else if lock}
          <a href={route.to(['locks', lock.id])}>lock</a> <Pairs pairs={lock.key_values} most={PAIRS} />
        {/if}
        {#if isInCircle}<Cure {link} at="awaited" {after} />{/if}
      </div>
    </li>
    {#if party}
      {@const pairs = otherPairs(party.key_values ?? {}, limit?.key_values ?? {})}
      <li class:circle={isInCircle}>
        <i class="dot party"></i>
        <div>
          <span class="quiet">{party.kind === 'first_in_line' ? 'where the first waiter is' : `${first || index ? 'which is' : 'is'} ${limit ? 'used' : 'held'} by`}</span>
          <b>{partyName(party)}</b>
          {#if party.queue && party.item}<span class="quiet">with</span> <a class="plain" href={route.to(['queues', party.queue, 'item', party.item])}>an item of {party.queue}</a>{/if}
          {#if Object.keys(pairs).length}<Pairs {pairs} most={PAIRS} />{/if}
          {#if party.for_ms !== undefined}<small>for {duration(party.for_ms)}</small>{/if}
          {#if others_stuck}<small>and {many(others_stuck, 'other that is', 'others that are')} stuck, too</small>{/if}
          {#if isInCircle}<Cure {link} at="party" {after} />{/if}
        </div>
      </li>
    {/if}
  {/each}
  <li class="end {chain.end}">
    <i class="dot"></i>
    <div><span>{#if chain.links[backTo]}<span class="quiet">who waits for {awaitedName(chain.links[backTo])}.</span>{' '}{/if}<b>{end.title}</b> <span class="quiet">{end.text}</span></span></div>
  </li>
</ol>

<style>
  ol { --line-height: 1.6rem; --middle: calc(var(--line-height) / 2); --gutter: 0rem; list-style: none; margin: 0; padding: 0; line-height: var(--line-height); }
  .has-circle { --gutter: 1.4rem; }
  li { position: relative; padding: 0 0 .8rem calc(var(--gutter) + 1.75rem); }
  li:last-child { padding-bottom: 0; }
  div { display: flex; flex-wrap: wrap; gap: .1rem .4rem; align-items: baseline; overflow-wrap: anywhere; }
  div :global(.pairs) { display: contents; font-size: .87rem; line-height: 1.5; }
  a:not(.plain), b { font-weight: 650; }
  small { color: var(--quiet); font-size: .87rem; font-variant-numeric: tabular-nums; }
  .dot { position: absolute; z-index: 1; left: var(--gutter); top: calc(var(--middle) - .5rem); width: 1rem; height: 1rem; border-radius: 4px; forced-color-adjust: none; }
  .party, .end .dot { border-radius: 50%; background: var(--card); border: 3px solid var(--drawn-running); }
  .end .dot { border: 2px dashed var(--quiet); }
  .works .dot { border: 0; background: var(--drawn-done); }
  .works b { color: var(--accent); }
  /* The line to the next row. */
  li:not(.end)::after { content: ''; position: absolute; left: calc(var(--gutter) + .5rem - 1px); top: var(--middle); height: 100%; border-left: 2px solid var(--rail, color-mix(in srgb, var(--quiet) 45%, var(--card))); }
  /* The way back, which closes a circle. */
  .circle { --rail: var(--drawn-bad); }
  .circle::before { content: ''; position: absolute; inset: 0 auto 0 0; width: calc(var(--gutter) + .5rem + 1px); border: solid var(--rail); border-width: 0 0 0 2px; box-sizing: border-box; }
  .back::before { top: calc(var(--middle) - 1px); border-top-width: 2px; border-top-left-radius: .6rem; }
  .back .dot::before { content: ''; position: absolute; right: 100%; top: calc(50% - 5px); border: 5px solid transparent; border-left: 8px solid var(--rail); border-right: 0; }
  .end.circle::before { height: calc(var(--middle) + 1px); border-width: 0 2px 2px; border-radius: 0 0 .6rem .6rem; }
  .circle:nth-last-child(2)::after { height: calc(100% - var(--middle)); }
  .end.circle .dot { display: none; }
  .end.circle b { color: var(--bad); }
</style>
