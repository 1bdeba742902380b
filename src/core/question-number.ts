/** The refusal of an answer that does not name its question. Pure. */
import { HubError } from '../std/errors.ts';

/** Whether an answer without a question's number was refused for that reason. */
export function asksForNumber(error: unknown): error is HubError {
  return error instanceof HubError && error.code === 'precondition' && error.field === 'question_number';
}

/** That refusal, with the way to pass the number in one interface. */
export function withNumberAdvice(refusal: HubError, how: string): HubError {
  const { code, message, field } = refusal;
  return new HubError(code, `${message}; pass the number ${how}`, { field, cause: refusal });
}
