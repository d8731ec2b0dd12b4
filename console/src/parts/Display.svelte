<!-- How the console shows things: the time zone and the theme. -->
<script lang="ts">
  import { clock, isZone } from '../lib/clock.svelte'
  import { chosenTheme, chooseTheme, THEMES, type Theme } from '../lib/theme'

  /** The time between two looks at the clock, in ms. */
  const PAUSE = 5000
  let now = $state(Date.now())
  let theme = $state(chosenTheme())
  let typed = $state('')
  const isNamed = $derived(clock.chosen !== '' && clock.chosen !== 'UTC')
  const zones = typeof Intl.supportedValuesOf === 'function' ? Intl.supportedValuesOf('timeZone') : []
  const isWrong = $derived(typed.trim() !== '' && !isZone(typed.trim()))

  $effect(() => {
    const timer = setInterval(() => (now = Date.now()), PAUSE)
    return () => clearInterval(timer)
  })

  function write() {
    if (isZone(typed.trim())) clock.choose(typed.trim())
  }
</script>

<button class="clock" popovertarget="display" title="Time zone and theme">
  {clock.time(now, 'minute')} <span>{clock.offset(now)}</span><span class="unseen">, time zone and theme</span>
</button>
<div id="display" popover="auto">
  <fieldset>
    <legend>Show times in</legend>
    <label><input type="radio" name="zone" checked={!clock.chosen} onchange={() => clock.choose('')} /> the browser’s time zone <span class="quiet">{clock.ofBrowser}</span></label>
    <label><input type="radio" name="zone" checked={clock.chosen === 'UTC'} onchange={() => clock.choose('UTC')} /> UTC</label>
    <label class="other"><input type="radio" name="zone" checked={isNamed} disabled={!isNamed} /> another zone
      <input type="text" list="zones" bind:value={typed} oninput={write} placeholder={isNamed ? clock.chosen : 'Asia/Tokyo'} aria-label="Time zone name" aria-invalid={isWrong} spellcheck="false" autocomplete="off" /></label>
    <datalist id="zones">{#each zones as zone (zone)}<option value={zone}></option>{/each}</datalist>
  </fieldset>
  <fieldset>
    <legend>Theme</legend>
    {#each Object.entries(THEMES) as [name, label] (name)}
      <label><input type="radio" name="theme" value={name} checked={theme === name} onchange={() => chooseTheme((theme = name as Theme))} /> {label}</label>
    {/each}
  </fieldset>
</div>

<style>
  .clock { font-weight: 400; font-variant-numeric: tabular-nums; border-color: transparent; padding: .3rem .5rem; white-space: nowrap; }
  .clock span { color: var(--quiet); font-size: .85rem; }
  [popover] {
    inset: 3.6rem clamp(1rem, 4vw, 2.5rem) auto auto; margin: 0; width: min(21rem, calc(100vw - 2rem)); color: inherit; background: var(--card);
    border: 1px solid var(--line); border-radius: 12px; padding: 1rem 1.25rem; box-shadow: 0 8px 32px rgb(0 0 0 / .18);
  }
  fieldset { border: 0; margin: 0; padding: 0; display: grid; gap: .35rem; }
  fieldset + fieldset { margin-top: 1rem; }
  legend { font-weight: 650; margin-bottom: .35rem; padding: 0; }
  label { display: flex; gap: .5rem; align-items: center; }
  label .quiet { font-size: .85rem; }
  .other { flex-wrap: wrap; }
  [type='text'] { flex: 1; min-width: 8rem; padding: .15rem .5rem; }
  [type='text'][aria-invalid='true'] { border-color: var(--bad); }
  [type='radio'] { accent-color: var(--accent); margin: 0; }
</style>
