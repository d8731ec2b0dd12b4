// A program can load this package twice, as an ES module and as CommonJS. Each copy has classes of its own.

/** Makes `instanceof` of a class accept the instances of its other copies, too. Subclasses keep the usual check. */
export function brand(type: { prototype: object }, name: string): void {
  const mark = Symbol.for(`willow.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(value: any): boolean {
      return this === type ? value?.[mark] === true : Function.prototype[Symbol.hasInstance].call(this, value);
    },
  });
}
