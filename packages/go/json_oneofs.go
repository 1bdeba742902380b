package agenthub

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	rawMessageType = reflect.TypeFor[json.RawMessage]()
	hasOneof       = typeSearch(jsonUnmarshalerType, func(kind reflect.Type) bool {
		return kind.Kind() == reflect.Struct &&
			slices.ContainsFunc(jsonFieldsOf(kind), func(field jsonField) bool { return oneofName(kind, field) != "" })
	})
)

func oneofName(owner reflect.Type, field jsonField) protoreflect.Name {
	return protoreflect.Name(owner.FieldByIndex(field.index).Tag.Get("protobuf_oneof"))
}

// unmarshalOneofs decodes into an addressable value that may contain protobuf messages. encoding/json writes a oneof as
// {"Value": {"Text": "a"}}, but can't read that, because the field is an interface.
func unmarshalOneofs(payload []byte, target reflect.Value) (err error) {
	kind := target.Type()
	if !hasOneof(kind) || isNull(string(payload)) {
		return unmarshalNumbers(payload, target.Addr().Interface())
	}
	switch kind.Kind() {
	case reflect.Pointer:
		if target.IsNil() {
			target.Set(reflect.New(kind.Elem()))
		}
		return unmarshalOneofs(payload, target.Elem())
	case reflect.Struct:
		return unmarshalFields(payload, target)
	case reflect.Map:
		members := reflect.New(reflect.MapOf(kind.Key(), rawMessageType))
		if err = json.Unmarshal(payload, members.Interface()); target.IsNil() {
			target.Set(reflect.MakeMap(kind))
		}
		for key, member := range members.Elem().Seq2() {
			element := reflect.New(kind.Elem()).Elem()
			err = cmp.Or(err, unmarshalOneofs(member.Bytes(), element))
			target.SetMapIndex(key, element)
		}
	default:
		var items []json.RawMessage
		if err = json.Unmarshal(payload, &items); kind.Kind() == reflect.Slice {
			target.Set(reflect.MakeSlice(kind, len(items), len(items)))
		}
		for i := range min(len(items), target.Len()) {
			err = cmp.Or(err, unmarshalOneofs(items[i], target.Index(i)))
		}
	}
	return err
}

func unmarshalFields(payload []byte, target reflect.Value) error {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(payload, &members); err != nil {
		return err
	}
	kind, ordinary := target.Type(), maps.Clone(members)
	var special []jsonField
	for _, field := range jsonFieldsOf(kind) {
		declared := kind.FieldByIndex(field.index)
		isGiven := field.dropped == nil && declared.IsExported() && members[field.name] != nil && !isNull(string(members[field.name]))
		if isGiven && (oneofName(kind, field) != "" || hasOneof(declared.Type)) {
			// For a null, encoding/json still allocates the embedded structs on the way to the field.
			special, ordinary[field.name] = append(special, field), nil
		}
	}
	if err := unmarshalNumbers(joinJSON(ordinary), target.Addr().Interface()); err != nil {
		return err
	}
	for _, field := range special {
		value := target.FieldByIndex(field.index)
		if name := oneofName(kind, field); name != "" {
			owner := reflect.Indirect(target.FieldByIndex(field.index[:len(field.index)-1]))
			if !selectCase(owner, name, value, members[field.name]) {
				return fmt.Errorf("%s must name one case of the oneof in %s", field.name, owner.Type())
			}
			value = value.Elem().Elem()
		}
		if err := unmarshalOneofs(members[field.name], value); err != nil {
			return err
		}
	}
	return nil
}

// selectCase sets the field of a oneof to the wrapper that the payload names, and reports whether there is one.
func selectCase(owner reflect.Value, name protoreflect.Name, field reflect.Value, payload []byte) bool {
	var members map[string]json.RawMessage
	generated, ok := owner.Addr().Interface().(proto.Message)
	if !ok || json.Unmarshal(payload, &members) != nil || len(members) != 1 {
		return false
	}
	message := generated.ProtoReflect()
	cases := message.Descriptor().Oneofs().ByName(name).Fields()
	for i := range cases.Len() {
		message.Set(cases.Get(i), message.NewField(cases.Get(i)))
		if members[jsonFieldsOf(field.Elem().Type().Elem())[0].name] != nil {
			return true
		}
	}
	return false
}
