/** Shifts the wall clock of this thread until disposal. Timers and the monotonic clock don't change. */
export function shiftClock(offsetMs: number): Disposable {
  const RealDate = Date;
  const now = (): number => RealDate.now() + offsetMs;
  globalThis.Date = new Proxy(RealDate, {
    get: (target, key) => (key === 'now' ? now : Reflect.get(target, key)),
    construct: (target, args, subclass) =>
      Reflect.construct(target, args.length > 0 ? args : [now()], subclass),
  });
  return { [Symbol.dispose]: () => void (globalThis.Date = RealDate) };
}
