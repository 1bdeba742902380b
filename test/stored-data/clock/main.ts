/** For `node --import`: shifts the wall clock of a process and of its threads by `CLOCK_OFFSET_MS`. */
import { shiftClock } from './shift.ts';

shiftClock(Number(process.env['CLOCK_OFFSET_MS']));
