package agenthub

import (
	"encoding/json"
	"reflect"
	"strings"
)

const maxErrorFieldsBytes = 8192

// fieldsOf returns the JSON fields of an error and its causes as one object, or an empty text. Of equal names, the outermost
// counts. Fields that are errors, can't be encoded or are too large are left out.
func fieldsOf(err error) string {
	fields, size := map[string]json.RawMessage{}, len("{}")
	walk(err, func(err error) {
		for _, field := range ownFieldsOf(err) {
			encoded, err := json.Marshal(map[string]any{field.name: field.value})
			valid := []byte(strings.ToValidUTF8(string(encoded), "\uFFFD"))
			if err == nil && fields[field.name] == nil && size+len(valid) <= maxErrorFieldsBytes && json.Unmarshal(valid, &fields) == nil {
				size += len(valid)
			}
		}
	})
	if len(fields) == 0 {
		return ""
	}
	encoded, _ := json.Marshal(fields)
	return string(encoded)
}

type errorField struct {
	name  string
	value any
}

func ownFieldsOf(err error) (fields []errorField) {
	switch err := err.(type) {
	case *StepError:
		return membersOf([]byte(err.fields))
	case json.Marshaler:
		encoded, _ := json.Marshal(err)
		return membersOf(encoded)
	}
	object := reflect.Indirect(reflect.ValueOf(err))
	if object.Kind() != reflect.Struct {
		return nil
	}
	for _, field := range jsonFieldsOf(object.Type()) {
		value, err := object.FieldByIndexErr(field.index)
		if err != nil || field.dropped != nil || !value.CanInterface() || field.omits(value) || value.Type() == errorType {
			continue
		}
		if !value.IsZero() || !strings.Contains(object.Type().FieldByIndex(field.index).Tag.Get("json"), ",omitempty") {
			fields = append(fields, errorField{field.name, value.Interface()})
		}
	}
	return fields
}

// membersOf returns nothing unless the text is a JSON object.
func membersOf(object []byte) (fields []errorField) {
	var members map[string]json.RawMessage
	_ = json.Unmarshal(object, &members)
	for name, value := range members {
		fields = append(fields, errorField{name, value})
	}
	return fields
}
