package agenthub

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// takenInput returns the input with this event number as the schema of the wait reads it.
func takenInput(end *pb.WaitEnded, number uint32, input *pb.Input) *pb.Input {
	if !slices.Contains(end.JsonInputNumbers, number) {
		return input
	}
	taken := proto.CloneOf(input)
	taken.Content = &pb.Content{Value: &pb.Content_Json{Json: input.GetContent().GetText()}}
	return taken
}

// decodeChecked decodes an answer, unless the value would differ from what the broker has checked against customSchema.
// encoding/json ignores the case of keys, and cuts or pads a list to the length of an array.
func decodeChecked[T any](content *pb.Content, customSchema json.RawMessage, answer *T) error {
	var value, schema any
	if json.Unmarshal([]byte(content.GetJson()), &value) == nil {
		// Without a custom schema, no names are declared.
		_ = json.Unmarshal(customSchema, &schema)
		if err := checkFit(reflect.TypeFor[T](), value, propertyNames(schema)); err != nil {
			return err
		}
	}
	return decodeAnswer(content, answer)
}

// propertyNames lists the properties that a schema declares at any level.
func propertyNames(schema any) (names []string) {
	switch schema := schema.(type) {
	case []any:
		for _, part := range schema {
			names = append(names, propertyNames(part)...)
		}
	case map[string]any:
		declared, _ := schema["properties"].(map[string]any)
		for name := range declared {
			names = append(names, name)
		}
		for _, part := range schema {
			names = append(names, propertyNames(part)...)
		}
	}
	return names
}

func checkFit(kind reflect.Type, value any, declared []string) (err error) {
	if reflect.PointerTo(kind).Implements(jsonUnmarshalerType) {
		return nil
	}
	items, isList := value.([]any)
	members, _ := value.(map[string]any)
	switch kind.Kind() {
	case reflect.Pointer:
		return checkFit(kind.Elem(), value, declared)
	case reflect.Struct:
		return checkFields(kind, members, declared)
	case reflect.Map:
		for _, member := range members {
			err = cmp.Or(err, checkFit(kind.Elem(), member, declared))
		}
	case reflect.Slice, reflect.Array:
		if isList && kind.Kind() == reflect.Array && len(items) != kind.Len() {
			return fmt.Errorf("a list of %d items is not a %s", len(items), kind)
		}
		for _, item := range items {
			err = cmp.Or(err, checkFit(kind.Elem(), item, declared))
		}
	}
	return err
}

func checkFields(kind reflect.Type, members map[string]any, declared []string) error {
	fields, isSet := jsonFieldsOf(kind), map[int]bool{}
	for key, member := range members {
		isSimilar := func(name string) bool { return strings.EqualFold(name, key) }
		at := slices.IndexFunc(fields, func(f jsonField) bool { return f.dropped == nil && f.name == key })
		if at < 0 {
			at = slices.IndexFunc(fields, func(f jsonField) bool { return f.dropped == nil && isSimilar(f.name) })
		}
		if at < 0 {
			continue
		}
		if isSet[at] || (!slices.Contains(declared, key) && slices.ContainsFunc(declared, isSimilar)) {
			return fmt.Errorf("the field %q must occur once, and with the case that the schema has", fields[at].name)
		}
		isSet[at] = true
		if err := checkFit(kind.FieldByIndex(fields[at].index).Type, member, declared); err != nil {
			return err
		}
	}
	return nil
}
