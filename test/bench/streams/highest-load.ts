/** A search for the highest load. The number of chats doubles in `perDoubling` steps, and is `chats` at step 0. */
export interface Search<Figures> {
  readonly chats: number;
  readonly perDoubling: number;
  readonly measure: (chats: number) => Promise<Figures>;
  /** Measures for longer than `measure`. The result of the search comes from it. */
  readonly confirm: (chats: number) => Promise<Figures>;
  readonly keepsUp: (figures: Figures) => boolean;
}

/**
 * Finds a load that the system keeps up with, while it fails at the next higher one. Returns nothing if one chat is too much.
 *
 * @param expected the number of chats that an earlier search has found, which saves most of the loads.
 */
export async function highestLoad<Figures>(
  { chats, perDoubling, measure, confirm, keepsUp }: Search<Figures>,
  expected?: number,
): Promise<Figures | undefined> {
  const chatsAt = (step: number): number => Math.round(chats * 2 ** (step / perDoubling));
  let [passed, failed] = [-Infinity, Infinity];
  let step = Math.round(Math.log2((expected ?? chats) / chats) * perDoubling);
  let stride = expected === undefined ? perDoubling : 1;
  while (failed - passed > 1) {
    if (chatsAt(step) < 1) return undefined;
    if (keepsUp(await measure(chatsAt(step)))) passed = step;
    else failed = step;
    if (failed === Infinity) step += stride;
    else if (passed === -Infinity) step -= stride;
    else step = Math.floor((passed + failed) / 2);
    stride = Math.min(2 * stride, perDoubling);
  }
  for (; chatsAt(passed) >= 1; passed--) {
    const figures = await confirm(chatsAt(passed));
    if (keepsUp(figures)) return figures;
  }
  return undefined;
}
