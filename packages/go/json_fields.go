package agenthub

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
)

var (
	errUnexported = errors.New("is an unexported field of a struct without exported ones, which JSON would write as {}: export it, or tag it `json:\"-\"`")
	errPrivate    = errors.New("is an unexported field, which JSON would drop: export it, tag it `json:\"-\"`, or return only the data that the handler needs")
	errAmbiguous  = errors.New("is the name of several fields, which JSON would drop: give them different json tags")

	protoMessageType = reflect.TypeFor[proto.Message]()
	zeroerType       = reflect.TypeFor[zeroer]()
	// The results of jsonFieldsOf, by type.
	jsonFields sync.Map
)

type zeroer interface{ IsZero() bool }

// jsonField is a field of a struct, or of a struct embedded in it, as encoding/json treats it.
type jsonField struct {
	name     string
	index    []int
	tagged   bool
	omitZero bool
	// Why encoding/json leaves the field out although no tag asks for that. Nil: the field is encoded.
	dropped error
}

// omits reports whether the omitzero option leaves out this value of the field.
func (f jsonField) omits(value reflect.Value) bool {
	if !f.omitZero {
		return false
	}
	if value.IsZero() {
		return true
	}
	custom, ok := methodsOf(value, zeroerType)
	return ok && custom.(zeroer).IsZero()
}

// jsonFieldsOf lists the fields of a struct type that hold content. It leaves out fields that are tagged "-" or hidden by
// another field of the same name, because both are ways to omit a field on purpose.
func jsonFieldsOf(owner reflect.Type) []jsonField {
	if cached, ok := jsonFields.Load(owner); ok {
		return cached.([]jsonField)
	}
	all := collectFields(owner, nil, []reflect.Type{owner})
	var visible []jsonField
	for _, field := range all {
		hidden, rivals := false, 0
		for _, other := range all {
			if other.name == field.name && other.dropped == nil && field.dropped == nil {
				order := comparePrecedence(other, field)
				hidden = hidden || order < 0
				if order == 0 {
					rivals++
				}
			}
		}
		if rivals > 1 {
			field.dropped = errAmbiguous
		}
		if !hidden {
			visible = append(visible, field)
		}
	}
	// Beside exported fields, an unexported one may be private on purpose. Without any, the whole value would become {}.
	if slices.ContainsFunc(visible, func(field jsonField) bool { return field.dropped == nil }) {
		for i := range visible {
			if visible[i].dropped == errUnexported {
				visible[i].dropped = errPrivate
			}
		}
	}
	jsonFields.Store(owner, visible)
	return visible
}

// comparePrecedence orders fields of the same name: the least nested one wins, and then the tagged one.
func comparePrecedence(a, b jsonField) int {
	if order := cmp.Compare(len(a.index), len(b.index)); order != 0 || a.tagged == b.tagged {
		return order
	}
	if a.tagged {
		return -1
	}
	return 1
}

// collectFields flattens embedded structs. embedding lists the types on the way to owner, to end recursive types.
func collectFields(owner reflect.Type, prefix []int, embedding []reflect.Type) []jsonField {
	var fields []jsonField
	for i := range owner.NumField() {
		declared := owner.Field(i)
		tag := declared.Tag.Get("json")
		name, options, _ := strings.Cut(tag, ",")
		field := jsonField{name: cmp.Or(name, declared.Name), index: append(slices.Clone(prefix), i), tagged: name != ""}
		target := declared.Type
		if target.Kind() == reflect.Pointer {
			target = target.Elem()
		}
		embedded := declared.Anonymous && target.Kind() == reflect.Struct
		switch {
		case tag == "-" || isLock(target):
		case embedded && !field.tagged:
			if !slices.Contains(embedding, target) {
				fields = append(fields, collectFields(target, field.index, append(embedding, target))...)
			}
		case embedded || declared.IsExported():
			field.omitZero = slices.Contains(strings.Split(options, ","), "omitzero")
			fields = append(fields, field)
		case target.Kind() == reflect.Func || target.Kind() == reflect.Chan:
		case reflect.PointerTo(owner).Implements(protoMessageType) && slices.Contains(protoBookkeeping, declared.Name):
		default:
			field.dropped = errUnexported
			fields = append(fields, field)
		}
	}
	return fields
}

// The unexported fields that protoc-gen-go adds to each message.
var protoBookkeeping = []string{"state", "sizeCache", "unknownFields"}

// isLock reports whether a type only synchronizes goroutines, so that its state is not content.
func isLock(kind reflect.Type) bool { return kind.PkgPath() == "sync" && kind.Name() != "Map" }
