/** The size of an answer, in KB. */
export const ANSWER_KB = 2;

const MODEL = 'large-chat-model';
const MESSAGE_CHARS = 2000;
const SENTENCES = [
  'Please summarize the report below for the support team, and list the open questions.',
  'The customer wrote: "The export stops after 10,000 rows, and no error is shown."',
  'Orders from the northern region rose by 12 % in the third quarter, while returns stayed flat.',
  'Answer in plain language, and cite the section on which each statement is based.\n\n',
  'The contract renews every year unless one party gives notice three months in advance.',
  'If the documents do not contain the answer, say so instead of guessing.\n',
];

/** A chat request whose JSON has `kb` × 1,024 bytes. The load programs replace its `id`. */
export function promptOf(kb: number): string {
  const count = Math.ceil((kb * 1024) / MESSAGE_CHARS);
  const earlier = Array.from({ length: count - 1 }, (_, index) => ({
    role: index === 0 ? 'system' : index % 2 === 1 ? 'user' : 'assistant',
    content: textOf(MESSAGE_CHARS - 100),
  }));
  return filled(kb, (content) => ({
    id: 0,
    model: MODEL,
    messages: [...earlier, { role: 'user', content }],
  }));
}

/** A chat response whose JSON has {@link ANSWER_KB} × 1,024 bytes. */
export function answerOf(): string {
  return filled(ANSWER_KB, (content) => ({ id: 0, model: MODEL, message: { role: 'assistant', content } }));
}

/** The JSON of a value with as much text as gives it this size. */
function filled(kb: number, valueWith: (text: string) => object): string {
  const bytes = kb * 1024;
  const json = (text: string): string => JSON.stringify(valueWith(text));
  // Escapes make the JSON longer than the text.
  let text = textOf(bytes - json('').length);
  text = text.slice(0, text.length - (json(text).length - bytes));
  return json(text + '.'.repeat(bytes - json(text).length));
}

/** English prose in ASCII, with quotes and line breaks. */
export function textOf(chars: number): string {
  const paragraph = `${SENTENCES.join(' ')} `;
  return paragraph.repeat(Math.ceil(chars / paragraph.length)).slice(0, chars);
}
