/** Where the reader was on each screen. Browsers restore this before a screen has its data, which is too early. */

interface Place {
  top: number
  /** The address of the link that had the focus. */
  link: string
}

/** How long the link may take to appear, in ms. It may be gone. */
const PATIENCE = 3000

/** After a step back, shows the same place, with the focus on the same link. Any other step begins at the top of `main`. */
export function keepPlaces(main: HTMLElement): () => void {
  const places = new Map<string, Place>()
  let here = location.hash
  let end = () => {}
  history.scrollRestoration = 'manual'

  const note = () => {
    const focused = document.activeElement
    places.set(here, { top: scrollY, link: focused instanceof HTMLAnchorElement ? focused.hash : '' })
  }
  function move(event: PopStateEvent) {
    end()
    if (location.hash === here) return
    note()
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

/** Waits until the screen is long enough. Returns how to give this up. */
function restore(main: HTMLElement, { top, link }: Place): () => void {
  let needsLink = link !== ''
  const end = () => {
    sizes.disconnect()
    clearTimeout(timer)
    removeEventListener('wheel', end)
    removeEventListener('keydown', end)
    removeEventListener('pointerdown', end)
  }
  const go = () => {
    const found = link ? [...main.querySelectorAll('a')].find(({ hash }) => hash === link) : undefined
    if ((needsLink && !found) || document.documentElement.scrollHeight < top + innerHeight) return
    ;(found ?? main).focus({ preventScroll: true })
    scrollTo(0, top)
    end()
  }
  const sizes = new ResizeObserver(go)
  const timer = setTimeout(() => {
    needsLink = false
    // If the list has not come yet, it goes on to wait.
    if (main.querySelector('[aria-busy]')) return
    scrollTo(0, top)
    end()
  }, PATIENCE)
  addEventListener('wheel', end, { passive: true })
  addEventListener('keydown', end)
  addEventListener('pointerdown', end)
  sizes.observe(main)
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
