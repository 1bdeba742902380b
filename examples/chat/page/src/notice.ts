/** Shows a sentence above the page. */
export function notify(sentence: string): void {
  const notice = document.getElementById('notice')!;
  notice.textContent = sentence;
  notice.showPopover();
}
