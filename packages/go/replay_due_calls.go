package agenthub

import "maps"

// dueCalls has the recorded calls that one execution of a scope has not repeated yet. It has no I/O and no clock. The zero value
// has none.
//
// An item is a call with a key, whose name the scope has recorded with another key. A right handler may visit its items in another
// order, as those of a map, or only the remaining ones. So a new item starts unless a question is due, and while the
// execution has left out items, their calls block no other call.
type dueCalls struct {
	all callSet
	// The calls that belong to no item, and those of the items that this execution has begun.
	plain, begun callSet
	byKey        map[string]callSet
	groups       map[callLabel]*itemGroup
	// The keys of this execution's calls.
	used map[string]bool
	// How many visited groups have due calls, and how many due calls are concurrent, or are an ask or a receive.
	skipping, concurrent, questions int
}

// callSet has calls by their IDs.
type callSet map[string]*recordedCall

// itemGroup has the sleeps, or the calls with a key that have one name.
type itemGroup struct {
	due callSet
	// One of the recorded keys, and whether there is another one.
	key            string
	hasSeveralKeys bool
	// The execution has called one of its items.
	isVisited bool
}

func (l callLabel) group() callLabel {
	if l.isSubtask() {
		l.method = "request"
	}
	return callLabel{l.method, l.name, ""}
}

func newDueCalls(recorded callSet) (d dueCalls) {
	d.all = maps.Clone(recorded)
	for id, call := range recorded {
		d.count(call, 1)
		switch {
		// The record of a sleep lacks its key.
		case call.key != "" || call.method == "sleep":
			group, sameKey := d.groups[call.group()], d.byKey[call.key]
			if group == nil {
				group = &itemGroup{key: call.key}
				put(&d.groups, call.group(), group)
			}
			group.hasSeveralKeys = group.hasSeveralKeys || group.key != call.key
			put(&group.due, id, call)
			put(&sameKey, id, call)
			put(&d.byKey, call.key, sameKey)
		case !call.isUnfinishedStep():
			put(&d.plain, id, call)
		}
	}
	return d
}

func (d *dueCalls) count(call *recordedCall, change int) {
	if call.isConcurrent {
		d.concurrent += change
	}
	if call.method == "ask" || call.method == "receive" {
		d.questions += change
	}
}

// itemGroupOf returns nil unless the call is an item.
func (d *dueCalls) itemGroupOf(call callLabel) *itemGroup {
	if group := d.groups[call.group()]; group != nil && call.key != "" && (group.hasSeveralKeys || group.key != call.key) {
		return group
	}
	return nil
}

// called applies any call of the execution, and reports whether it was due.
func (d *dueCalls) called(id string, call callLabel) (wasDue bool) {
	wasDue = d.remove(id)
	switch group := d.itemGroupOf(call); {
	case group == nil || group.isVisited:
	// The journal does not show which sleeps belong to other items.
	case call.method == "sleep":
		for id := range group.due {
			d.remove(id)
		}
	default:
		if group.isVisited = true; len(group.due) > 0 {
			d.skipping++
		}
		for id := range group.due {
			delete(d.begun, id)
		}
	}
	if call.key != "" && !d.used[call.key] {
		put(&d.used, call.key, true)
		for id, each := range d.byKey[call.key] {
			if !d.groups[each.group()].isVisited {
				put(&d.begun, id, each)
			}
		}
	}
	return wasDue
}

func (d *dueCalls) remove(id string) bool {
	call := d.all[id]
	if call == nil {
		return false
	}
	d.count(call, -1)
	for _, set := range [...]callSet{d.all, d.plain, d.begun, d.byKey[call.key]} {
		delete(set, id)
	}
	if group := d.groups[call.group()]; group != nil && group.due[id] != nil {
		if delete(group.due, id); group.isVisited && len(group.due) == 0 {
			d.skipping--
		}
	}
	return true
}

// blocking returns the calls that keep a new call from starting. The zero label stands for the scope's return.
func (d *dueCalls) blocking(call callLabel) callSet {
	switch {
	case d.itemGroupOf(call) != nil && d.questions == 0:
		return nil
	case d.skipping == 0:
		return d.all
	case len(d.plain) > 0:
		return d.plain
	// Example: a loop over a map charges and mails for each key. A crash has followed the first charge, and the replay begins
	// with another key. Its mail is new, but replaces nothing of its own item.
	case call.key != "":
		return d.byKey[call.key]
	}
	return d.begun
}

// oldest returns nil if the set is empty.
func (s callSet) oldest() (found *recordedCall) {
	for _, call := range s {
		if found == nil || call.number < found.number {
			found = call
		}
	}
	return found
}
