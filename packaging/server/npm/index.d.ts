/** Returns the absolute path of the `willow` program. Throws if no package for this platform is installed. */
export function program(): string;
