/** What can be done with identities. */
import { ask, type After } from '../lib/ask.svelte'
import { change, type Identity } from '../lib/api'
import { login } from '../lib/login.svelte'
import { command } from '../lib/shell'

const ROLES: [string, string][] = [
  ['reader', 'reader: sees everything'],
  ['producer', 'producer: adds items'],
  ['worker', 'worker: takes items, locks and places under limits'],
  ['operator', 'operator: also changes queues and limits'],
  ['admin', 'admin: may do everything'],
]

async function create(name: string, role: string): Promise<string> {
  return (await change<{ token: string }>('POST', '/access/identities', { name, grants: [{ allow: [role] }] })).token
}

/** Makes the first identity. It is an admin, and this tab goes on with its token. */
export function turnOnAccess(after: After) {
  ask({
    title: 'Turn access control on',
    text: 'This makes the first identity, an admin. From then on, the server refuses every call without a token, also those of workers that run now. You stay logged in here, and can make their tokens next.',
    verb: 'Turn it on',
    isDangerous: true,
    fields: [
      { label: 'Name of the admin', example: 'ann@example.com' },
      { label: 'All programs without a token may be refused from now on.', kind: 'box' },
    ],
    command: (name) => command('access create', [name], { allow: 'admin' }),
    run: async (name) => {
      const token = await create(name, 'admin')
      login.begin(token)
      return { text: `You are logged in as ${name}, until you close this tab. This token is the only key to the server.`, token }
    },
    after,
  })
}

export function createIdentity(after: After) {
  ask({
    title: 'A new identity',
    text: 'A person or a program that may call the server.',
    verb: 'Create',
    fields: [{ label: 'Name', example: 'payments-worker' }, { label: 'Role', choices: ROLES }],
    command: (name, role) => command('access create', [name], { allow: role }),
    run: async (name, role) => ({ text: `${name} can call the server with this token.`, token: await create(name, role) }),
    after,
  })
}

export function newToken({ name }: Identity, after: After) {
  ask({
    title: `A new token for ${name}`,
    text: 'The old one is valid for another hour.',
    verb: 'Make a token',
    command: () => command('access token', [name]),
    run: async () => {
      const { token } = await change<{ token: string }>('POST', `/access/identities/${encodeURIComponent(name)}/tokens`, {})
      return { text: `${name} can call the server with this token.`, token }
    },
    after,
  })
}

export function deleteIdentity({ name }: Identity, after: After) {
  ask({
    title: `Delete ${name}`,
    text: 'It loses its rights at once, and its locks and items with them.',
    verb: 'Delete',
    isDangerous: true,
    command: () => command('access delete', [name]),
    run: async () => {
      await change('DELETE', `/access/identities/${encodeURIComponent(name)}`)
      return `${name} is deleted.`
    },
    after,
  })
}
