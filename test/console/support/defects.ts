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

/** Text that has too little room to be read, and whatever reaches out of its cell, its panel or the window. */
export function layoutDefectsOf(page: Page): Promise<string[]> {
  return page.evaluate(async () => {
    // A chart follows the width of its panel in the next frame.
    await new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)));
    const MIN_TEXT_PX = 60;
    const defects = new Set<string>();
    const inspect = (label: string, box: DOMRect, parent: Element, isText: boolean): void => {
      let { left, right } = box;
      for (let outer = parent; outer; outer = outer.parentElement) {
        const { overflowX, clipPath } = getComputedStyle(outer);
        // It is only for screen readers.
        if (clipPath !== 'none') return;
        const bounds = outer.getBoundingClientRect();
        if (overflowX !== 'visible') {
          const isCut = left < bounds.left - 1 || right > bounds.right + 1;
          if (isText && isCut && bounds.width < MIN_TEXT_PX) defects.add(`${label} has no room`);
          [left, right] = [Math.max(left, bounds.left), Math.min(right, bounds.right)];
          if (left >= right) return;
        } else if (outer.matches('td, th, .panel, main')) {
          if (left < bounds.left - 1 || right > bounds.right + 1)
            return void defects.add(`${label} is outside its ${outer.className || outer.localName}`);
        }
      }
      const lines = box.height / Number.parseFloat(getComputedStyle(parent).lineHeight);
      if (
        isText &&
        lines > 3 &&
        box.width < MIN_TEXT_PX &&
        getComputedStyle(parent).writingMode === 'horizontal-tb'
      )
        defects.add(`${label} has no room`);
    };

    for (const element of document.querySelectorAll('main *')) {
      if (!element.checkVisibility() || element.closest('svg *')) continue;
      const box = element.getBoundingClientRect();
      if (box.width > 1) inspect(element.outerHTML.slice(0, 80), box, element.parentElement, false);
      for (const node of element.childNodes) {
        if (!(node instanceof Text) || node.data.trim() === '') continue;
        const range = new Range();
        range.selectNode(node);
        inspect(`"${node.data.slice(0, 40)}"`, range.getBoundingClientRect(), element, true);
      }
    }
    return [...defects];
  });
}
