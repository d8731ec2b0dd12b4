const PLACE = 'willow-theme'
export const THEMES = { '': 'System', light: 'Light', dark: 'Dark' }
export type Theme = keyof typeof THEMES

/** The theme that the user has chosen. It stays in this browser. */
export const chosenTheme = (): Theme => {
  const kept = localStorage.getItem(PLACE) ?? ''
  return kept in THEMES ? (kept as Theme) : ''
}

export function chooseTheme(theme: Theme) {
  localStorage.setItem(PLACE, theme)
  showTheme()
}

/** The colours of `style.css` follow this property. */
export const showTheme = () => document.documentElement.style.setProperty('color-scheme', chosenTheme())
