/** What can be done with apps. */
import { ask, type After } from '../lib/ask.svelte'
import { change, type ApplyReply } from '../lib/api'
import { command } from '../lib/shell'
import { many } from '../lib/text'

/** The permissions for a change of an app. */
export const MANAGE_APPS = ['queues.manage', 'limits.manage']

const pathOf = (app: string) => `/apps/${encodeURIComponent(app)}`

function outcome({ changes, problems }: ApplyReply): string {
  const failures = problems.filter(({ kind }) => kind === 'failed' || kind === 'unauthorized').map(({ detail }) => detail)
  return [changes.length ? `${many(changes.length, 'change was', 'changes were')} made.` : 'Nothing was changed.', ...failures].join(' ')
}

/** Drops the operator's changes of one rule, of one queue with its schedules, or of all that the app declares. */
export function resetApp(app: string, only: { rule?: string; queue?: string }, after: After) {
  const what = only.rule ? `the rule ${only.rule}` : only.queue ? `the settings and all schedules of ${only.queue}` : 'all its rules, schedules and queue settings'
  ask({
    title: `Reset to what ${app} declares`,
    text: `Drops the changes that operators have made to ${what}.${only.queue ? '' : ' A rule that the app no longer declares is deleted, with its overrides.'} This takes effect immediately.`,
    verb: 'Reset',
    isDangerous: true,
    command: () => command('app reset', [app], only),
    run: async () => outcome(await change('POST', `${pathOf(app)}/reset`, only)),
    after,
  })
}

export function deleteApp(app: string, after: After) {
  ask({
    title: `Delete the app ${app}`,
    text: 'Deletes the rules and schedules that only this app declares. Its queues and jobs stay. A worker that starts declares it again.',
    verb: 'Delete',
    isDangerous: true,
    command: () => command('app delete', [app]),
    run: async () => `${app} is deleted. ${outcome(await change('DELETE', pathOf(app)))}`,
    after,
  })
}
