package agenthubtest

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
)

// resultComparison compares what the body of a step has returned with what the step returns.
type resultComparison struct {
	// Whether content is lost, by the text of each change. Other changes are documented conversions.
	changes map[string]bool
	visited map[[2]reflect.Value]bool
	// Inside a value that encodes itself, the type decides what its content is.
	isConverted bool
}

func resultChanges(path string, returned, stored any) map[string]bool {
	c := resultComparison{changes: map[string]bool{}, visited: map[[2]reflect.Value]bool{}}
	c.compare(path, reflect.ValueOf(&returned).Elem(), reflect.ValueOf(&stored).Elem())
	return c.changes
}

func (c resultComparison) compare(path string, returned, stored reflect.Value) {
	if !stored.IsValid() {
		c.changes[path+" is lost"] = !c.isConverted
		return
	}
	if returned.Kind() != reflect.Interface && returned.CanInterface() {
		if areEquivalent(returned.Interface(), stored.Interface()) {
			return
		}
		switch reflect.New(returned.Type()).Interface().(type) {
		case json.Marshaler, encoding.TextMarshaler:
			c.isConverted = c.isConverted || reflect.DeepEqual(jsonOf(returned), jsonOf(stored))
		}
	}
	switch returned.Kind() {
	case reflect.Interface, reflect.Pointer:
		c.compareTargets(path, returned.Elem(), stored.Elem())
	case reflect.Struct:
		for i := range returned.NumField() {
			field := returned.Type().Field(i)
			isLock := field.Type.PkgPath() == "sync" && field.Type.Name() != "Map"
			if field.Tag.Get("json") != "-" && !isLock {
				c.compare(path+"."+field.Name, returned.Field(i), stored.Field(i))
			}
		}
	case reflect.Map:
		for key, element := range returned.Seq2() {
			c.compare(fmt.Sprintf("%s[%#v]", path, key), element, stored.MapIndex(key))
		}
	case reflect.Slice, reflect.Array:
		if returned.Len() != stored.Len() {
			c.changes[fmt.Sprintf("%s changes from %d to %d items", path, returned.Len(), stored.Len())] = !c.isConverted
			return
		}
		for i := range returned.Len() {
			c.compare(fmt.Sprintf("%s[%d]", path, i), returned.Index(i), stored.Index(i))
		}
	case reflect.Func, reflect.Chan:
		if !returned.IsNil() && stored.IsNil() {
			c.changes[path+" is lost"] = !c.isConverted
		}
	default:
		if !returned.Equal(stored) {
			isCutText := returned.Kind() == reflect.String && !utf8.ValidString(returned.String())
			before, after := fmt.Sprintf("%#v", returned), fmt.Sprintf("%#v", stored)
			c.changes[fmt.Sprintf("%s changes from %.80s to %.80s", path, before, after)] = !c.isConverted && !isCutText
		}
	}
}

func (c resultComparison) compareTargets(path string, returned, stored reflect.Value) {
	switch pair := [2]reflect.Value{returned, stored}; {
	case !returned.IsValid(), c.visited[pair]:
	case !stored.IsValid() && returned.IsZero() && returned.CanInterface():
		// A typed nil has become nil.
	case stored.IsValid() && returned.Type() != stored.Type():
		c.changes[fmt.Sprintf("%s changes from %s to %s", path, returned.Type(), stored.Type())] = false
	default:
		c.visited[pair] = true
		c.compare(path, returned, stored)
	}
}

// areEquivalent ignores the caches of a message, the monotonic clock of a time, and the white space of JSON.
func areEquivalent(returned, stored any) bool {
	switch returned := returned.(type) {
	case proto.Message:
		// A struct that embeds a message has more content.
		return reflect.ValueOf(returned).IsZero() ||
			(reflect.TypeOf(returned.ProtoReflect().Interface()) == reflect.TypeOf(returned) && proto.Equal(returned, stored.(proto.Message)))
	case time.Time:
		return returned.Equal(stored.(time.Time))
	case json.RawMessage:
		return reflect.DeepEqual(jsonOf(reflect.ValueOf(returned)), jsonOf(reflect.ValueOf(stored)))
	}
	return reflect.DeepEqual(returned, stored)
}

// jsonOf returns the parsed JSON of a value, or nil if it has none.
func jsonOf(value reflect.Value) (parsed any) {
	pointer := reflect.New(value.Type())
	pointer.Elem().Set(value)
	encoded, _ := json.Marshal(pointer.Interface())
	_ = json.Unmarshal(encoded, &parsed)
	return parsed
}
