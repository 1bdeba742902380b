package agenthub

import (
	"reflect"
	"slices"
	"sync"
)

// typeSearch returns a function that reports whether a type or one of its JSON parts matches. It does not look into types
// that have the opaque methods, unless those are nil.
func typeSearch(opaque reflect.Type, matches func(reflect.Type) bool) func(reflect.Type) bool {
	var search func(reflect.Type, map[reflect.Type]bool) bool
	search = func(kind reflect.Type, seen map[reflect.Type]bool) bool {
		if seen[kind] || (opaque != nil && reflect.PointerTo(kind).Implements(opaque)) {
			return false
		}
		if seen[kind] = true; matches(kind) {
			return true
		}
		switch kind.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			return search(kind.Elem(), seen)
		case reflect.Struct:
			return slices.ContainsFunc(jsonFieldsOf(kind), func(field jsonField) bool {
				return field.dropped == nil && search(kind.FieldByIndex(field.index).Type, seen)
			})
		}
		return false
	}
	var results sync.Map
	return func(kind reflect.Type) bool {
		found, ok := results.Load(kind)
		if !ok {
			found = search(kind, map[reflect.Type]bool{})
			results.Store(kind, found)
		}
		return found.(bool)
	}
}

// hasJSONMethods reports whether the program's code encodes or decodes a part of a type.
var hasJSONMethods = typeSearch(nil, func(kind reflect.Type) bool {
	return slices.ContainsFunc([]reflect.Type{jsonMarshalerType, jsonUnmarshalerType, textMarshalerType, textUnmarshalerType}, reflect.PointerTo(kind).Implements)
})

// findTypeLoss returns why no result of a type, other than nil, can be stored and decoded. It returns nil if some can.
func findTypeLoss(kind reflect.Type) *loss {
	// A body without a result may be declared to return a nil error.
	if kind.Kind() == reflect.Interface && kind.NumMethod() > 0 && kind != errorType {
		return lossOf("is the interface %s, which JSON can't decode: return a concrete type", kind)
	}
	if kind.Kind() == reflect.Pointer {
		kind = kind.Elem()
	}
	return findUnsupported(kind)
}

func findUnsupported(kind reflect.Type) *loss {
	if pointer := reflect.PointerTo(kind); pointer.Implements(jsonMarshalerType) || pointer.Implements(textMarshalerType) {
		return nil
	}
	switch kind.Kind() {
	case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128, reflect.UnsafePointer:
		return lossOf("is a %s, which is not JSON-serializable", kind)
	case reflect.Struct:
		for _, field := range jsonFieldsOf(kind) {
			// A promoted field may be behind a nil pointer.
			if field.dropped == nil && !field.omitZero && len(field.index) == 1 {
				if found := findUnsupported(kind.Field(field.index[0]).Type); found != nil {
					return found.below(keyStep(field.name))
				}
			}
		}
	}
	return nil
}
