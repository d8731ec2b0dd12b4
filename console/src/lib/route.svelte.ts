/** The address of a screen, such as `#/queues/builds/items?q=os = "linux"`. It holds all that the screen shows, so a link
 * shares the view. */
function read() {
  const hash = location.hash.replace(/^#\/?/, '')
  const end = hash.indexOf('?')
  const path = end < 0 ? hash : hash.slice(0, end)
  const decode = (part: string) => {
    try {
      return decodeURIComponent(part)
    } catch {
      return part
    }
  }
  return {
    hash: location.hash,
    path: path.split('/').filter(Boolean).map(decode),
    params: new URLSearchParams(end < 0 ? '' : hash.slice(end + 1)),
  }
}

type Params = Record<string, string | undefined>

class Route {
  #now = $state.raw(read())

  constructor() {
    addEventListener('hashchange', () => (this.#now = read()))
  }

  get path(): string[] {
    return this.#now.path
  }

  param(name: string): string {
    return this.#now.params.get(name) ?? ''
  }

  /** The space that is shown. Empty for `default`. */
  get space(): string {
    return this.param('space')
  }

  /** A link to another screen of the same space. */
  to(path: string[], params: Params = {}): string {
    return address(path, { space: this.space, ...params })
  }

  /** A link to this screen with other parameters. */
  with(params: Params): string {
    // `hashchange` fires later, so after a quick change only the address itself has that change.
    const now = this.#now.hash === location.hash ? this.#now : read()
    return address(now.path, { ...Object.fromEntries(now.params), ...params })
  }
}

function address(path: string[], params: Params): string {
  const given = Object.entries(params).filter((pair): pair is [string, string] => Boolean(pair[1]))
  const query = new URLSearchParams(given).toString()
  return `#/${path.map(encodeURIComponent).join('/')}${query && `?${query}`}`
}

export const route = new Route()
