package agenthub

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

var (
	jsonUnmarshalerType = reflect.TypeFor[json.Unmarshaler]()
	textUnmarshalerType = reflect.TypeFor[encoding.TextUnmarshaler]()
)

// jsonSchema is the part of JSON Schema that describes Go types. The zero value allows everything.
type jsonSchema struct {
	// A name, or a list of names.
	Type                 any         `json:"type,omitempty"`
	Minimum              *int        `json:"minimum,omitempty"`
	Items                *jsonSchema `json:"items,omitempty"`
	Properties           properties  `json:"properties,omitempty"`
	Required             []string    `json:"required,omitempty"`
	AdditionalProperties *jsonSchema `json:"additionalProperties,omitempty"`
}

// properties keep the order of a struct's fields, for forms.
type properties []property

type property struct {
	name   string
	schema *jsonSchema
}

func (p properties) MarshalJSON() ([]byte, error) {
	members := make([]string, len(p))
	for i, each := range p {
		member, err := json.Marshal(map[string]*jsonSchema{each.name: each.schema})
		if err != nil {
			return nil, err
		}
		members[i] = string(member[1 : len(member)-1])
	}
	return []byte("{" + strings.Join(members, ",") + "}"), nil
}

// schemaOf returns the JSON Schema of an answer with this type, or nil if the type says nothing about the answer.
func schemaOf(answer reflect.Type) json.RawMessage {
	if answer == reflect.TypeFor[Content]() || answer == reflect.TypeFor[*Content]() || answer == reflect.TypeFor[[]byte]() {
		return nil
	}
	schema := describeType(answer, nil)
	if schema.Type == nil {
		return nil
	}
	// A jsonSchema always has an encoding.
	encoded, _ := json.Marshal(schema)
	return encoded
}

// describeType follows encoding/json. ancestors lists the enclosing types, to end recursive ones.
func describeType(kind reflect.Type, ancestors []reflect.Type) *jsonSchema {
	switch pointer := reflect.PointerTo(kind); {
	case slices.Contains(ancestors, kind), pointer.Implements(jsonUnmarshalerType), kind == numberType:
		return &jsonSchema{}
	case pointer.Implements(textUnmarshalerType):
		return &jsonSchema{Type: "string"}
	}
	ancestors = append(ancestors, kind)
	switch zero := reflect.Zero(kind); {
	case kind.Kind() == reflect.Bool:
		return &jsonSchema{Type: "boolean"}
	case zero.CanInt():
		return &jsonSchema{Type: "integer"}
	case zero.CanUint():
		return &jsonSchema{Type: "integer", Minimum: new(int)}
	case zero.CanFloat():
		return &jsonSchema{Type: "number"}
	case kind.Kind() == reflect.String, kind.Kind() == reflect.Slice && kind.Elem().Kind() == reflect.Uint8:
		return &jsonSchema{Type: "string"}
	case kind.Kind() == reflect.Slice, kind.Kind() == reflect.Array:
		return &jsonSchema{Type: "array", Items: describeType(kind.Elem(), ancestors)}
	case kind.Kind() == reflect.Map:
		return &jsonSchema{Type: "object", AdditionalProperties: describeType(kind.Elem(), ancestors)}
	case kind.Kind() == reflect.Struct:
		return describeStruct(kind, ancestors)
	case kind.Kind() == reflect.Pointer:
		schema := describeType(kind.Elem(), ancestors)
		if name, ok := schema.Type.(string); ok {
			schema.Type = []string{name, "null"}
		}
		return schema
	}
	return &jsonSchema{}
}

// describeStruct requires each field, unless it is a pointer or has the option omitempty or omitzero.
func describeStruct(kind reflect.Type, ancestors []reflect.Type) *jsonSchema {
	schema := &jsonSchema{Type: "object"}
	for _, field := range jsonFieldsOf(kind) {
		if field.dropped != nil {
			continue
		}
		declared := kind.FieldByIndex(field.index)
		options := strings.Split(declared.Tag.Get("json"), ",")[1:]
		member := describeType(declared.Type, ancestors)
		if slices.Contains(options, "string") {
			member = &jsonSchema{}
		}
		schema.Properties = append(schema.Properties, property{field.name, member})
		if declared.Type.Kind() != reflect.Pointer && !field.omitZero && !slices.Contains(options, "omitempty") {
			schema.Required = append(schema.Required, field.name)
		}
	}
	return schema
}
