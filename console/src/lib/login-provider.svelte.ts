// A login at a provider. The browser goes there, and comes back to this page with `?code=…&state=…`. The server checks that, and
// talks to the provider. So this page calls nobody but its server.
import { change, read, Refusal } from './api'
import { login } from './login.svelte'
import type { components } from './openapi'

type Schemas = components['schemas']
export type Provider = Schemas['ProviderName']

const BEGUN = `willow-login ${location.pathname}`

/** What this tab remembers while it is at the provider. */
interface Begun {
  attempt: string
  /** The screen that was wanted. */
  hash: string
}

class ProviderLogin {
  /** The browser is on its way to the provider, or the server checks what it has brought back. */
  isBusy = $state(false)
  /** Why the last login has failed. */
  trouble = $state('')
  /** Without this, the provider would log the same account in again at once. */
  #asksAgain = false

  constructor() {
    // The back button shows this page as it was left.
    addEventListener('pageshow', ({ persisted }) => persisted && (this.isBusy = false))
    const answer = new URLSearchParams(location.search)
    if (answer.has('state') && (answer.has('code') || answer.has('error'))) void this.#finish(location.search.slice(1))
  }

  /** Where people can log in. A node of an older version knows of none. */
  providers(): Promise<Provider[]> {
    return read<Schemas['ProviderList']>('/access/providers').then(({ providers }) => providers, () => [])
  }

  async begin(provider: string) {
    this.isBusy = true
    this.trouble = ''
    try {
      const request = { provider, redirect_uri: location.origin + location.pathname, ask_again: this.#asksAgain }
      const { url, attempt } = await change<Schemas['BeginLoginReply']>('POST', '/access/login/begin', request)
      sessionStorage.setItem(BEGUN, JSON.stringify({ attempt, hash: location.hash } satisfies Begun))
      location.assign(url)
    } catch (error) {
      this.#fail(error as Error)
    }
  }

  async #finish(answer: string) {
    const begun: Begun | null = JSON.parse(sessionStorage.getItem(BEGUN) ?? 'null')
    sessionStorage.removeItem(BEGUN)
    // The code must not stay in the history.
    history.replaceState(null, '', location.pathname + (begun?.hash ?? ''))
    dispatchEvent(new Event('hashchange'))
    // Somebody else's answer logs nobody in, and nobody out.
    if (!begun) return this.#fail(new Error('this login was not started in this tab; start again'))
    this.isBusy = true
    login.refused = 'This server requires authentication.'
    try {
      login.keep(await change<Schemas['Login']>('POST', '/access/login/finish', { attempt: begun.attempt, answer }))
      location.reload()
    } catch (error) {
      this.#asksAgain = true
      this.#fail(error as Error)
    }
  }

  #fail({ message }: Error) {
    this.isBusy = false
    this.trouble = `${message.charAt(0).toUpperCase()}${message.slice(1).replace(/\.$/, '')}.`
  }

  /** Ends the login at the server, too. A token that somebody has typed is only forgotten. */
  async logOut() {
    const ending = login.name ? change('POST', '/access/logout', undefined, { signal: AbortSignal.timeout(10_000) }) : Promise.resolve()
    // The call has its token by now.
    login.forget('You are logged out.')
    this.trouble = ''
    this.#asksAgain = true
    await ending.catch((error: unknown) => {
      if (error instanceof Refusal && error.status === 401) return
      this.trouble = 'The server has not confirmed this. Your login was removed from this browser, and will expire later.'
    })
  }
}

export const providerLogin = new ProviderLogin()
