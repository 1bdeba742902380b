import { pathStep } from './json.ts';
import type { Issue } from './schema.ts';

const MAX_ISSUES = 10;
/** Paths and messages can quote the payload, so they may be as long as the payload. */
const MAX_PART_CHARS = 150;

/** Describes why a value is invalid, in bounded length: `items[2].price: expected a number; name: required`. */
export function describeIssues(issues: readonly Issue[]): string {
  const described = issues.slice(0, MAX_ISSUES).map(describeIssue);
  if (issues.length > MAX_ISSUES) described.push(`and ${issues.length - MAX_ISSUES} more`);
  return described.join('; ');
}

/** The field and the code of the first issue, without its message, which may quote the value. */
export function describeRule([issue]: readonly Issue[]): string {
  const code = issue && 'code' in issue && typeof issue.code === 'string' ? issue.code : 'invalid';
  return describeIssue({ path: issue?.path, message: code });
}

function describeIssue({ path = [], message }: Issue): string {
  const steps = Array.from(path, (segment) => {
    const key = typeof segment === 'object' ? segment.key : segment;
    return typeof key === 'number' ? `[${key}]` : pathStep(String(key));
  });
  const field = steps.join('').replace(/^\./, '');
  return (field === '' ? [message] : [field, message]).map(shortened).join(': ');
}

function shortened(text: string): string {
  return text.length <= MAX_PART_CHARS ? text : `${text.slice(0, MAX_PART_CHARS).toWellFormed()}…`;
}
