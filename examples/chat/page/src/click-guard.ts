/** The console and the chat example share no code, so each has a copy of this file. A test compares them. */

/** How long a person needs to notice a change, and to stop a click. */
const REACTION_MS = 700;
/** How long a person may still expect a control at the place that it has left. */
const MEMORY_MS = 5000;
const CLICKABLE = 'a, button, input, select, summary, textarea';

/** A control at some time. Each target needs its own element, as a React key ensures, or its own label. */
interface Control {
  readonly element: Element;
  readonly label: string;
  readonly box: DOMRect;
}

/**
 * Keeps a click from reaching another control than the one that the user has aimed at.
 *
 * - A control that takes the place of another one is disabled for a moment.
 * - If the pointer was resting on the other control, the first click is refused, however late it comes.
 * - A double click and a held Enter key act once.
 *
 * @param selector the controls that have an effect
 * @param report gets a sentence for the user when a click is refused
 */
export function guardClicks(selector: string, report: (sentence: string) => void): void {
  const timers = new Map<Element, ReturnType<typeof setTimeout>>();
  let controls = new Map<Element, Control>();
  let vacated: (Control & { readonly atMs: number })[] = [];
  let pointer: DOMRect | undefined;
  let aimedAt: Control | undefined;
  let clicked: Element | undefined;
  /** Has replaced the control on which the pointer was resting. */
  let replacement: Control | undefined;
  let wasPressedEarly = false;

  const measure = (): Map<Element, Control> =>
    new Map(Array.from(document.querySelectorAll(selector), (element) => [element, controlOf(element)]));

  function underPointer(): Control | undefined {
    const element = pointer && document.elementFromPoint(pointer.x, pointer.y)?.closest(CLICKABLE);
    return element ? controlOf(element) : undefined;
  }

  function disableBriefly(element: Element): void {
    const enable = (): void => {
      timers.delete(element);
      element.removeAttribute('aria-disabled');
    };
    clearTimeout(timers.get(element));
    timers.set(element, setTimeout(enable, REACTION_MS));
    element.setAttribute('aria-disabled', 'true');
  }

  function onPageChange(): void {
    const [before, now] = [controls, performance.now()];
    controls = measure();
    vacated = vacated.filter(({ atMs }) => now - atMs < MEMORY_MS);
    vacated.push(...changed(before, controls).map((control) => ({ ...control, atMs: now })));
    for (const control of changed(controls, before))
      if (vacated.some((other) => !isSame(control, other) && overlap(control.box, other.box)))
        disableBriefly(control.element);

    const control = underPointer();
    if (!control || isSame(control, aimedAt) || !controls.has(control.element)) return;
    disableBriefly(control.element);
    // The user expects a change after a click.
    replacement = aimedAt && aimedAt.element !== clicked ? control : undefined;
    aimedAt = control;
  }

  function onAim(): void {
    const control = underPointer();
    if (!isSame(control, replacement)) replacement = undefined;
    if (control && control.element !== clicked) clicked = undefined;
    // A small movement does not show that the user has noticed that the control is gone.
    if (control || !pointer || !aimedAt || !overlap(pointer, aimedAt.box)) aimedAt = control;
  }

  function onPointer({ type, clientX, clientY }: PointerEvent): void {
    pointer = new DOMRect(clientX, clientY);
    onAim();
    if (type === 'pointerdown') wasPressedEarly = aimedAt !== undefined && timers.has(aimedAt.element);
  }

  function onViewChange(): void {
    controls = measure();
    onAim();
  }

  function onClick(event: MouseEvent): void {
    const element = (event.target as Element).closest(CLICKABLE);
    // A click without a count comes from the keyboard, whose focus moves with its control.
    if (!element || event.detail === 0) return;
    const control = controlOf(element);
    const isUnseen = wasPressedEarly || timers.has(element) || isSame(control, replacement);
    if (!element.matches(selector) || (event.detail === 1 && !isUnseen)) {
      // A click into a field comes before the decision, so it explains no change.
      clicked = element.matches('textarea') ? undefined : element;
      return;
    }
    event.preventDefault();
    event.stopPropagation();
    if (event.detail > 1) return;
    replacement = undefined;
    disableBriefly(element);
    report('The page changed under the pointer, so the click did nothing. Check the page, and click again.');
  }

  function onKey(event: KeyboardEvent): void {
    const isTyping = event.target instanceof HTMLTextAreaElement && !event.ctrlKey && !event.metaKey;
    if (event.key !== 'Enter' || !event.repeat || isTyping) return;
    event.preventDefault();
    event.stopPropagation();
  }

  const changes = { subtree: true, childList: true, characterData: true, attributeFilter: ['open'] };
  new MutationObserver(onPageChange).observe(document.body, changes);
  addEventListener('pointermove', onPointer, true);
  addEventListener('pointerdown', onPointer, true);
  addEventListener('scroll', onViewChange, true);
  addEventListener('resize', onViewChange);
  addEventListener('hashchange', () => (aimedAt = replacement = undefined));
  addEventListener('click', onClick, true);
  addEventListener('keydown', onKey, true);
}

function controlOf(element: Element): Control {
  return { element, label: element.textContent, box: element.getBoundingClientRect() };
}

function isSame(a: Control | undefined, b: Control | undefined): boolean {
  return a?.element === b?.element && a?.label === b?.label;
}

/** The controls that `others` lacks, or has at another place. */
function changed(controls: Map<Element, Control>, others: Map<Element, Control>): Control[] {
  return [...controls.values()].filter((control) => {
    const other = others.get(control.element);
    return !isSame(control, other) || control.box.x !== other?.box.x || control.box.y !== other.box.y;
  });
}

function overlap(a: DOMRect, b: DOMRect): boolean {
  return a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
}
