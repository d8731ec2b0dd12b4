// A site can have several consoles, each under a path of its own.
const TOKEN = `willow-token ${location.pathname}`
const PERSON = `willow-person ${location.pathname}`

/** Somebody who has logged in at a provider. Their token ends by itself, so all tabs share it. */
interface Person {
  name: string
  token: string
}

function storedPerson(): Person | undefined {
  try {
    return JSON.parse(localStorage.getItem(PERSON) ?? 'null') ?? undefined
  } catch {
    return undefined
  }
}

/** Who uses this page. A token that somebody has typed is forgotten when the tab closes. */
class Login {
  #typed = $state(sessionStorage.getItem(TOKEN) ?? '')
  #person = $state.raw(storedPerson())
  /** Why the page asks for a login. Empty while the server accepts the calls. */
  refused = $state('')

  constructor() {
    addEventListener('storage', ({ key }) => {
      if (key !== PERSON || this.#typed) return
      this.#person = storedPerson()
      this.refused = this.#person ? '' : 'Your login has ended.'
    })
  }

  get token(): string {
    return this.#typed || (this.#person?.token ?? '')
  }

  /** The name of the person, if they have logged in at a provider. */
  get name(): string {
    return this.#typed ? '' : (this.#person?.name ?? '')
  }

  begin(token: string) {
    this.#typed = token.trim()
    sessionStorage.setItem(TOKEN, this.#typed)
    this.refused = ''
  }

  /** Keeps a login at a provider for the next page that loads. */
  keep({ name, token }: Person) {
    sessionStorage.removeItem(TOKEN)
    localStorage.setItem(PERSON, JSON.stringify({ name, token }))
  }

  /** The server refuses the token, or wants one. Several calls hear this at once, and the first knows best why. */
  end(reason: string) {
    if (this.refused) return
    // Advice about headers is for programs.
    const cause = reason.replace(/; send your token.*/, '')
    this.forget(this.name ? 'Your login has ended.' : `${cause.charAt(0).toUpperCase()}${cause.slice(1)}.`)
  }

  forget(message: string) {
    // Another tab may have logged in since.
    if (this.name && storedPerson()?.token === this.token) localStorage.removeItem(PERSON)
    sessionStorage.removeItem(TOKEN)
    this.#typed = ''
    this.#person = undefined
    this.refused = message
  }
}

export const login = new Login()
