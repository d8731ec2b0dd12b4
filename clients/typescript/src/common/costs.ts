// Amounts by unit.

/** Amounts by unit, such as `{ tokens: 1500 }`. */
export type Costs = Record<string, number>;

const maxUnits = 8;
const maxAmount = 1e12;

/** Merges a usage report into earlier ones. A mistake throws here, where the caller sees it, and not at the end of the work. */
export function mergeUsage(earlier: Costs | undefined, used: Costs): Costs {
  for (const [unit, amount] of Object.entries(used)) {
    if (!/^[\w./-]{1,64}$/.test(unit))
      throw new RangeError(`the unit ${JSON.stringify(unit)} is not valid; use 1 to 64 ASCII letters, digits, _, -, . or /`);
    if (!Number.isInteger(amount) || amount < 0 || amount > maxAmount)
      throw new RangeError(`the usage ${unit}=${amount} is not valid; give an integer from 0 to 10^12`);
  }
  const merged = { ...earlier, ...used };
  if (Object.keys(merged).filter((unit) => unit !== "weight").length > maxUnits)
    throw new RangeError(`the usage has too many units; report at most ${maxUnits}`);
  return merged;
}
