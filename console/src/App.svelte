<script lang="ts">
  import type { Component } from 'svelte'
  import { read, type Space } from './lib/api'
  import { live } from './lib/live.svelte'
  import { login } from './lib/login.svelte'
  import { permissions } from './lib/permissions.svelte'
  import { keepPlaces, showCurrent } from './lib/places'
  import { route } from './lib/route.svelte'
  import { spaces } from './lib/spaces.svelte'
  import { title } from './lib/title.svelte'
  import type { Hit } from './lib/search'
  import Account from './parts/Account.svelte'
  import Ask from './parts/Ask.svelte'
  import Display from './parts/Display.svelte'
  import Hold from './parts/Hold.svelte'
  import Lost from './parts/Lost.svelte'
  import Search from './parts/Search.svelte'
  import Access from './screens/Access.svelte'
  import Channel from './screens/Channel.svelte'
  import Cluster from './screens/Cluster.svelte'
  import Failures from './screens/Failures.svelte'
  import Item from './screens/Item.svelte'
  import ItemGroup from './screens/ItemGroup.svelte'
  import ItemGroups from './screens/ItemGroups.svelte'
  import Limits from './screens/Limits.svelte'
  import Lock from './screens/Lock.svelte'
  import Locks from './screens/Locks.svelte'
  import Login from './screens/Login.svelte'
  import Overview from './screens/Overview.svelte'
  import Partitions from './screens/Partitions.svelte'
  import Queue from './screens/Queue.svelte'
  import Queues from './screens/Queues.svelte'
  import Rule from './screens/Rule.svelte'
  import WhatIf from './screens/WhatIf.svelte'
  import Workers from './screens/Workers.svelte'

  const SCREENS: Record<string, [name: string, screen: Component, ofOne?: Component]> = {
    '': ['Overview', Overview],
    queues: ['Queues', Queues],
    workers: ['Workers', Workers],
    'item-groups': ['Groups', ItemGroups, ItemGroup],
    failures: ['Failures', Failures],
    limits: ['Limits', Limits, Rule],
    locks: ['Locks', Locks, Lock],
    partitions: ['Partitions', Partitions],
    cluster: ['Cluster', Cluster],
    access: ['Access', Access],
  }
  const isShown = (path: string) => (path === 'access' ? permissions.has('access.manage') : path !== 'partitions' || spaces.isPartitioned)
  const shown = $derived(Object.entries(SCREENS).filter(([path]) => isShown(path)))

  const screen: Component = $derived.by(() => {
    const [first = '', name, part] = route.path
    if (first === 'queues' && name) return part === 'item' ? Item : part === 'channel' ? Channel : Queue
    if (first === 'what-if') return WhatIf
    const [, list, ofOne] = SCREENS[first] ?? SCREENS['']!
    return (name && ofOne) || list
  })
  const section = $derived(route.path[0] ?? '')
  const name = $derived([title.name || route.path[1] || SCREENS[section]?.[0], 'Willow'].filter(Boolean).join(' · '))

  live(() => async (signal) => (spaces.all = (await read<{ spaces: Space[] }>('/spaces', undefined, signal)).spaces), 30_000)
  const names = $derived(spaces.all.filter((space) => !space.queue && space.name !== 'default').map(({ name }) => name))
  const access = live(() => async (signal) => read<{ is_on: boolean }>('/access', undefined, signal), 300_000)

  const pages = $derived(shown.map(([path, [name]]): Hit => ({ kind: 'Pages', name, note: '', href: route.to(path ? [path] : []) })))

  let main: HTMLElement
  let nav: HTMLElement
  $effect(() => showCurrent(nav, section))
  $effect(() => keepPlaces(main))
</script>

<svelte:head><title>{name}</title></svelte:head>

<button class="skip" onclick={() => main.focus()}>Skip to content</button>
<header>
  <a class="name" href={route.to([])}>
    <svg viewBox="0 0 24 24" aria-hidden="true"><path d="M20 3C9 3 4 9 4 16c0 1.500.3 3 .8 4.300C8 13 12 9.500 16 8c-4 3-7.500 7-9 12.500C16 21 20 14 20 3Z" /></svg>
    Willow
  </a>
  <nav class="fading" aria-label="Screens" bind:this={nav}>
    {#each shown as [path, [name]] (path)}
      <a href={route.to(path ? [path] : [])} aria-current={section === path ? 'page' : undefined}>{name}</a>
    {/each}
    <a href="docs">API</a>
  </nav>
  <div class="end">
    <Search {pages} />
    <Hold />
    {#if names.length || route.space}
      <label>Space
        <select value={route.space} onchange={(event) => (location.hash = route.to([], { space: event.currentTarget.value }))}>
          <option value="">default</option>
          {#each new Set([...names, ...(route.space ? [route.space] : [])]) as name (name)}<option>{name}</option>{/each}
        </select>
      </label>
    {/if}
    {#if login.token}<Account />
    {:else if access.value?.is_on === false}<span class="quiet open" title="Access control is off: every client can read and change everything">no authentication</span>{/if}
    <Display />
  </div>
</header>
<Lost />
<main bind:this={main} tabindex="-1">
  {#if login.refused}
    <Login />
  {:else}
    {@const Screen = screen}
    {#key [route.space, ...route.path.slice(0, 2), ...(route.path[3] ? route.path.slice(2) : [])].join('/')}<Screen />{/key}
  {/if}
</main>
<Ask />

<style>
  header {
    display: flex; flex-wrap: wrap; align-items: center; gap: .4rem 1rem; padding: .6rem clamp(1rem, 4vw, 1.5rem);
    background: var(--card); border-bottom: 1px solid var(--line);
  }
  .name { display: flex; align-items: center; gap: .45rem; font-weight: 700; font-size: 1.1rem; color: inherit; text-decoration: none; }
  .name svg { width: 1.35rem; fill: var(--accent); }
  nav { display: flex; }
  nav a { color: var(--quiet); text-decoration: none; padding: .3rem .42rem; border-radius: 8px; font-weight: 550; white-space: nowrap; }
  nav a:hover { color: var(--text); }
  nav a[aria-current] { color: var(--accent); background: var(--accent-back); }
  .end { margin-left: auto; display: flex; align-items: center; gap: .5rem; }
  label { color: var(--quiet); }
  main { max-width: 78rem; margin: 0 auto; padding: 1.75rem clamp(1rem, 4vw, 2.5rem) 4rem; outline: none; }
  .skip { position: absolute; left: -99rem; }
  .skip:focus { left: 1rem; top: .5rem; z-index: 1; }
  @media (max-width: 88rem) { .open { display: none; } }
  @media (max-width: 66rem) {
    nav { order: 1; width: 100%; overflow-x: auto; scrollbar-width: none; }
    nav a { padding: .25rem .55rem; }
    main { padding-top: 1.25rem; }
  }
  @media (max-width: 40rem) { nav a { font-size: .9rem; padding-inline: .4rem; } }
</style>
