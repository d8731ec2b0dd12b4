/** Where the reader was on each screen. Browsers restore this before a screen has its data, which is too early. */

interface Place {
  top: number
  /** The link that had the focus: its address, which of the links with that address it is, and its distance from the top of the window. */
  link: { hash: string; index: number; offset: number } | undefined
}

/** How long the link may take to appear, in ms. It may be gone. */
const PATIENCE = 3000
/** How long the parts of a screen may take to arrive, in ms. */
const SETTLING = 20_000
/** The reader takes over with these events. */
const INPUTS = ['wheel', 'keydown', 'pointerdown']

const linksTo = (main: HTMLElement, hash: string) => [...main.querySelectorAll('a')].filter((link) => link.hash === hash)

function focusedLink(main: HTMLElement): Place['link'] {
  const link = document.activeElement
  if (!(link instanceof HTMLAnchorElement) || !main.contains(link)) return undefined
  return { hash: link.hash, index: linksTo(main, link.hash).indexOf(link), offset: link.getBoundingClientRect().top }
}

/** After a step back, shows the same place, with the focus on the same link. Any other step begins at the top of `main`. */
export function keepPlaces(main: HTMLElement): () => void {
  const places = new Map<string, Place>()
  let here = location.hash
  let end = () => {}
  history.scrollRestoration = 'manual'

  function move(event: PopStateEvent) {
    end()
    if (location.hash === here) return
    places.set(here, { top: scrollY, link: focusedLink(main) })
    const [from, isBack] = [here, event.state?.isKnown === true]
    here = location.hash
    history.replaceState({ isKnown: true }, '')
    const place = isBack ? places.get(here) : undefined
    if (place) end = restore(main, place)
    else if (screenOf(from) !== screenOf(here)) {
      scrollTo(0, 0)
      main.focus({ preventScroll: true })
    } else if (pageOf(from) !== pageOf(here)) scrollTo(0, 0)
  }
  history.replaceState({ isKnown: true }, '')
  addEventListener('popstate', move)
  return () => removeEventListener('popstate', move)
}

const screenOf = (hash: string) => hash.split('?')[0]
const pageOf = (hash: string) => new URLSearchParams(hash.split('?')[1]).get('page')

/** Holds the place while the screen grows. Its rows may get another height than they had, so the link is the anchor. Returns how to end this. */
function restore(main: HTMLElement, { top, link }: Place): () => void {
  let needsLink = link !== undefined
  let focused: HTMLElement | undefined
  let held: { top: number; height: number } | undefined
  function hold() {
    const links = link ? linksTo(main, link.hash) : []
    const found = link && (links[link.index] ?? links[0])
    if (needsLink && !found) return
    if (focused !== (found ?? main)) (focused = found ?? main).focus({ preventScroll: true })
    scrollTo(0, found ? scrollY + found.getBoundingClientRect().top - link.offset : top)
    held = { top: scrollY, height: main.offsetHeight }
  }
  // Rows can also move, or be replaced, while the screen keeps its height.
  const [sizes, contents] = [new ResizeObserver(hold), new MutationObserver(hold)]
  const timers = [
    setTimeout(() => {
      needsLink = false
      hold()
    }, PATIENCE),
    // If the list has not come yet, it goes on to wait.
    setTimeout(() => main.querySelector('[aria-busy]') || end(), SETTLING),
  ]
  const listeners = new AbortController()
  function end() {
    sizes.disconnect()
    contents.disconnect()
    listeners.abort()
    timers.forEach(clearTimeout)
  }
  const options = { passive: true, signal: listeners.signal }
  for (const input of INPUTS) addEventListener(input, end, options)
  // A scroll bar or a screen reader scrolls without those events.
  addEventListener('scroll', () => held?.height === main.offsetHeight && held.top !== scrollY && end(), options)
  sizes.observe(main)
  contents.observe(main, { subtree: true, childList: true, characterData: true, attributes: true })
  return end
}

/** The width of the edge in which a row of links fades out, in pixels. */
const FADE = 48

/** Keeps a row of links scrolled sideways to that of the current screen or tab, whose name is `_current`. Returns how to end this. */
export function showCurrent(nav: HTMLElement, _current: string): () => void {
  /** The row fades out where it has more. */
  function fade() {
    nav.style.setProperty('--fade-left', `${Math.min(FADE, nav.scrollLeft)}px`)
    nav.style.setProperty('--fade-right', `${Math.min(FADE, nav.scrollWidth - nav.clientWidth - nav.scrollLeft)}px`)
  }
  nav.onscroll = fade
  const sizes = new ResizeObserver(() => {
    const link = nav.querySelector<HTMLElement>('[aria-current]')
    if (link) nav.scrollLeft = link.offsetLeft - nav.offsetLeft - (nav.clientWidth - link.offsetWidth) / 2
    fade()
  })
  // Links grow when their counts come.
  for (const element of [nav, ...nav.children]) sizes.observe(element)
  return () => sizes.disconnect()
}
