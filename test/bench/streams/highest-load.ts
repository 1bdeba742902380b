/** A search for the highest load. The number of chats doubles in `perDoubling` steps, and is `chats` at step 0. */
export interface Search<Figures> {
  readonly chats: number;
  readonly perDoubling: number;
  readonly measure: (chats: number) => Promise<Figures>;
  readonly keepsUp: (figures: Figures) => boolean;
}

/**
 * Finds a load that the system keeps up with, while it fails at the next higher one. Returns nothing if one chat is too much.
 *
 * @param expected the number of chats that an earlier search has found, which saves most of the loads.
 */
export async function highestLoad<Figures>(
  { chats, perDoubling, measure, keepsUp }: Search<Figures>,
  expected?: number,
): Promise<Figures | undefined> {
  let best: Figures | undefined;
  let [passed, failed] = [-Infinity, Infinity];
  let step = Math.round(Math.log2((expected ?? chats) / chats) * perDoubling);
  let stride = expected === undefined ? perDoubling : 1;
  while (failed - passed > 1) {
    const count = Math.round(chats * 2 ** (step / perDoubling));
    if (count < 1) return undefined;
    const figures = await measure(count);
    if (keepsUp(figures)) [passed, best] = [step, figures];
    else failed = step;
    if (failed === Infinity) step += stride;
    else if (passed === -Infinity) step -= stride;
    else step = Math.floor((passed + failed) / 2);
    stride = Math.min(2 * stride, perDoubling);
  }
  return best;
}
