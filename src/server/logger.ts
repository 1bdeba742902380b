import { pino, stdSerializers, stdTimeFunctions } from 'pino';
import type { Config } from '../config/schema.ts';
import type { LogFields, Logger, LogLevel, LogThreshold } from '../std/logger.ts';
import { LOG_LEVELS } from '../std/logger.ts';
import type { Colors, Screen } from '../std/terminal.ts';
import { colorsOf, printableJson, singleLine } from '../std/terminal.ts';

const LEVELS: Readonly<Record<string, readonly [color: 'dim' | 'green' | 'yellow' | 'red', name: string]>> = {
  20: ['dim', 'debug'],
  30: ['green', ' info'],
  40: ['yellow', ' warn'],
  50: ['red', 'error'],
};

/** Fields that the pretty format omits, because they are constant or shown elsewhere in the line. */
const OMITTED_FIELDS = new Set(['level', 'time', 'msg', 'service', 'environment']);

/**
 * Creates the configured logger, which writes one line per event, as JSON or in the pretty format. `threshold` can
 * change the level at any time; it starts with the configured one.
 */
export function createLogger(
  { log, service }: Pick<Config, 'log' | 'service'>,
  screen: Screen,
  threshold: LogThreshold = { level: log.level },
): Logger {
  const pretty = log.format === 'pretty' || (log.format === 'auto' && screen.isTTY === true);
  const options = {
    // pino keeps a level per child logger, so `withThreshold` filters instead.
    level: LOG_LEVELS[0],
    base: { service: service.name ?? 'agenthub', environment: service.environment },
    timestamp: stdTimeFunctions.isoTime,
    serializers: { error: stdSerializers.err },
  };
  const colors = colorsOf(screen);
  const write = (line: string): void =>
    void screen.write(pretty ? prettyLine(line, colors) : printableJson(line));
  return withThreshold(threshold, pino(options, { write }));
}

/** Wraps a logger so that it follows the current threshold. */
function withThreshold(threshold: LogThreshold, logger: Logger): Logger {
  const at =
    (level: LogLevel) =>
    (fields: LogFields, message: string): void => {
      if (LOG_LEVELS.indexOf(level) >= LOG_LEVELS.indexOf(threshold.level)) logger[level](fields, message);
    };
  return {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    child: (fields) => withThreshold(threshold, logger.child(fields)),
  };
}

function prettyLine(line: string, colors: Colors): string {
  const event = JSON.parse(line) as Record<string, unknown>;
  const time = String(event['time']).slice(11, 23);
  const fields = Object.entries(event).filter(([name]) => !OMITTED_FIELDS.has(name));
  const shown = fields.map(([name, value]) => colors.dim(`${singleLine(name)}=${text(value)}`));
  const [color, level] = LEVELS[String(event['level'])] ?? ['red', 'fatal'];
  return `${[colors.dim(time), colors[color](level), singleLine(String(event['msg'])), ...shown].join(' ')}\n`;
}

function text(value: unknown): string {
  if (typeof value === 'string') return singleLine(value);
  const message = typeof value === 'object' && value !== null && 'message' in value ? value.message : value;
  return singleLine(typeof message === 'string' ? message : JSON.stringify(message));
}
