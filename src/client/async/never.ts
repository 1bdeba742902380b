/** A new promise that never settles, so that the code that awaits it can be collected. */
export function never(): Promise<never> {
  return new Promise(() => {});
}
