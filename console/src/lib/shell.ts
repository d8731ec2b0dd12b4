/** Commands that the user can copy into a shell. */
import { UNSEEN } from './text'

const inBytes = (letter: string) => [...new TextEncoder().encode(letter)].map((byte) => `\\x${byte.toString(16).padStart(2, '0')}`).join('')

/** A word for a command line, quoted if a shell would change it. What cannot be seen is written as its bytes. */
export function word(text: string): string {
  if (text === '…' || /^[\w.,:/@%+-][\w.,:=/@%+-]*$/.test(text)) return text
  if (text.search(UNSEEN) >= 0) return `$'${text.replace(/['\\]/g, '\\$&').replace(UNSEEN, inBytes)}'`
  return `'${text.replaceAll("'", "'\\''")}'`
}

/** Options by their names. `true` is one without a value, a list is repeated, `all` follow one name, and one that is undefined is left out. */
export type Options = Record<string, string | string[] | { all: string[] } | true | undefined>

function option(name: string, value: Options[string]): string[] {
  if (value === undefined) return []
  if (value === true) return [`--${name}`]
  if (typeof value === 'string') return [`--${name}${value.startsWith('-') ? '=' : ' '}${word(value)}`]
  if (Array.isArray(value)) return value.flatMap((one) => option(name, one))
  return value.all.length ? [`--${name}`, ...value.all.map(word)] : []
}

/** A command of `willow`. A name that is still empty is shown as dots, and one that looks like an option comes after `--`. */
export function command(verb: string, names: string[] = [], options: Options = {}): string {
  const given = Object.entries(options).flatMap(([name, value]) => option(name, value))
  const words = names.map((name) => word(name || '…'))
  const rest = names.some((name) => name.startsWith('-')) ? [...given, '--', ...words] : [...words, ...given]
  return ['willow', verb, ...rest].join(' ')
}
