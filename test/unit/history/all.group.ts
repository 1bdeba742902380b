import { describeGroup } from '../../support/groups/describe-group.ts';

describeGroup(import.meta.filename);
