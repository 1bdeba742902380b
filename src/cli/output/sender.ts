import type { ListedStep } from '../../wire/native/streams/step-list.ts';

/** Who has sent an input, or '' if that is unknown. The sender chooses the user's name, so the name is quoted. */
export function senderText({
  answeredBy = '',
  onBehalfOf,
}: Pick<ListedStep, 'answeredBy' | 'onBehalfOf'>): string {
  return onBehalfOf ? `${answeredBy} on behalf of ${JSON.stringify(onBehalfOf)}` : answeredBy;
}
