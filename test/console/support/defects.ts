import type axe from 'axe-core';
import type { Page } from 'playwright-core';

/**
 * The serious findings of axe, horizontal scrolling, bidi overrides, and elements that hostile text has created.
 * The page must have evaluated `axe.source`.
 */
export function defectsOf(page: Page): Promise<string[]> {
  return page.evaluate(async () => {
    // Colors are final only after their transitions.
    const finite = document
      .getAnimations()
      .filter(({ effect }) => effect?.getTiming().iterations !== Infinity);
    await Promise.allSettled(finite.map(({ finished }) => finished));
    const engine = (globalThis as unknown as { axe: typeof axe }).axe;
    const { violations } = await engine.run({ resultTypes: ['violations'], preload: false });
    const overflowing = [document.documentElement, ...document.querySelectorAll('dialog')].filter(
      ({ scrollWidth, clientWidth }) => scrollWidth > clientWidth,
    );
    return [
      ...violations
        .filter(({ impact }) => impact === 'serious' || impact === 'critical')
        .map(({ id, nodes: [node] }) => `${id} at ${node!.html.slice(0, 120)}: ${node!.failureSummary}`),
      ...(document.body.textContent.match(/.{0,70}\u202e/g) ?? []).map((text) => `override after ${text}`),
      ...overflowing.map(({ localName, scrollWidth }) => `${localName} is ${scrollWidth} px wide`),
      ...Array.from(
        document.querySelectorAll('[onerror], body script'),
        ({ outerHTML }) => `injected ${outerHTML}`,
      ),
    ];
  });
}
