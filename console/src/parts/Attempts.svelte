<!-- Each attempt to do an item: when, where, how long, and how it ended. -->
<script lang="ts">
  import AttemptOutput from '../item/AttemptOutput.svelte'
  import { clock } from '../lib/clock.svelte'
  import type { Attempt } from '../lib/life'
  import { outputText, RESULTS } from '../lib/results'
  import { costsText, duration, visible } from '../lib/text'
  import Linked from './Linked.svelte'
  import Time from './Time.svelte'

  /** `isOutputShown`: the page has the output of the last attempt elsewhere. */
  let { attempts, isOutputShown }: { attempts: Attempt[]; isOutputShown: boolean } = $props()
  const hasText = ({ traceback, logs, logs_error }: Attempt) => Boolean(traceback || logs || logs_error)
  const lastWithText = $derived(attempts.findLastIndex(hasText))
</script>

<div class="spread"><h2>Attempts</h2><span class="quiet">Times in {clock.offset(attempts[0]!.to)}</span></div>
<ol>
  {#each attempts as { attempt, kind, consumer, version, from, to, waited_ms, reason, output, progress, used, isWork }, index (index)}
    <li>
      <b class="quiet">{isWork ? `${attempt}.` : ''}</b>
      <Time at={from} isBare />
      <span class="worker">{isWork ? (consumer ?? 'an unnamed worker') : 'no worker had it'}{#if version}<small class="quiet">version {visible(version)}</small>{/if}</span>
      <span class="quiet">{#if waited_ms !== undefined}waited {duration(waited_ms)} once ready{isWork ? ', ' : ''}{/if}{#if isWork}{kind === 'running' ? 'runs for' : 'ran'} {duration(to - from)}{/if}</span>
      <div class="end">
        <span class="pill {kind}">{kind === 'running' ? 'in flight' : RESULTS[kind as keyof typeof RESULTS]}</span>
        {#if reason}<span class="bad"><Linked text={reason} /></span>{/if}
        {#if progress}<span><Linked text={progress} /></span>{/if}
        {#if used}<span class="quiet">used {costsText(used)}</span>{/if}
      </div>
      <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
      {#if output !== undefined && !(isOutputShown && index === attempts.length - 1)}<pre tabindex="0"><Linked text={outputText(output) ?? ''} /></pre>{/if}
      {#if hasText(attempts[index]!)}
        {@const { traceback, logs, logs_error } = attempts[index]!}
        <details open={index === lastWithText}>
          <summary>{!traceback ? 'Logs' : logs || logs_error ? 'Traceback and logs' : 'Traceback'} of attempt {attempt}</summary>
          <AttemptOutput of={attempts[index]!} />
        </details>
      {/if}
    </li>
  {/each}
</ol>

<style>
  ol { list-style: none; margin: 0; padding: 0; display: grid; grid-template-columns: repeat(2, max-content) fit-content(16rem) max-content minmax(0, 1fr); gap: 0 1.75rem; }
  li { display: grid; grid-column: 1 / -1; grid-template-columns: subgrid; padding: .5rem 0; border-top: 1px solid var(--line); align-items: baseline; }
  b { font-weight: 550; }
  .worker { overflow-wrap: anywhere; }
  .worker small { display: block; }
  .end { display: flex; flex-wrap: wrap; gap: .3rem .7rem; align-items: baseline; overflow-wrap: anywhere; }
  pre { grid-column: 2 / -1; margin-top: .4rem; max-height: 20rem; overflow: auto; contain: inline-size; }
  details { grid-column: 2 / -1; margin-top: .3rem; contain: inline-size; }
  summary { cursor: pointer; color: var(--accent); font-size: .87rem; width: fit-content; }
  @media (max-width: 60rem) {
    ol { grid-template-columns: repeat(2, max-content) fit-content(45%) minmax(0, 1fr); gap: 0 1rem; }
    .end { grid-column: 2 / -1; margin-top: .25rem; }
  }
  @media (max-width: 32rem) {
    li > .quiet:not(b) { grid-column: 2 / -1; }
  }
</style>
