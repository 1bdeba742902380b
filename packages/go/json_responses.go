package agenthub

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

// apiResponse is a struct that keeps the JSON from which it was decoded, as those of OpenAI's and Anthropic's clients do.
// json.Marshal writes all variants of its unions, which UnmarshalJSON then misreads.
type apiResponse interface {
	json.Unmarshaler
	RawJSON() string
}

var (
	hasResponse     = typeSearch(jsonMarshalerType, isResponse)
	mayHaveResponse = typeSearch(jsonMarshalerType, func(kind reflect.Type) bool { return kind.Kind() == reflect.Interface || isResponse(kind) })
)

func isResponse(kind reflect.Type) bool {
	// The methods of an embedded pointer can't be called on a new value.
	isEmbeddedPointer := func(field reflect.StructField) bool { return field.Anonymous && field.Type.Kind() != reflect.Struct }
	return kind.Kind() == reflect.Struct && (reflect.PointerTo(kind).Implements(reflect.TypeFor[apiResponse]()) || isInlineUnion(kind)) &&
		!slices.ContainsFunc(reflect.VisibleFields(kind), isEmbeddedPointer)
}

// isInlineUnion reports whether each field of a struct is a variant of the whole value. Such a union may lack RawJSON.
func isInlineUnion(kind reflect.Type) bool {
	fields := slices.DeleteFunc(slices.Clone(jsonFieldsOf(kind)), func(field jsonField) bool { return field.dropped == errPrivate })
	return reflect.PointerTo(kind).Implements(jsonUnmarshalerType) && len(fields) > 1 &&
		!slices.ContainsFunc(fields, func(field jsonField) bool { return !isInline(kind, field) })
}

func isInline(owner reflect.Type, field jsonField) bool {
	return strings.Contains(owner.FieldByIndex(field.index).Tag.Get("json"), ",inline")
}

// containsResponse reports whether one of the outermost responses in a JSON-serializable value matches. Nil matches all.
func containsResponse(value reflect.Value, matches func(reflect.Value) bool) bool {
	if !value.IsValid() || !value.CanInterface() || !mayHaveResponse(value.Type()) {
		return false
	}
	if _, isText := methodsOf(value, textMarshalerType); isText {
		return false
	}
	switch kind := value.Type(); kind.Kind() {
	case reflect.Pointer, reflect.Interface:
		return containsResponse(value.Elem(), matches)
	case reflect.Struct:
		if hasResponse(kind) && isResponse(kind) {
			return matches == nil || matches(value)
		}
		return slices.ContainsFunc(jsonFieldsOf(kind), func(field jsonField) bool {
			member, err := value.FieldByIndexErr(field.index)
			return err == nil && field.dropped == nil && !field.omits(member) && containsResponse(member, matches)
		})
	}
	for _, element := range value.Seq2() {
		if containsResponse(element, matches) {
			return true
		}
	}
	return false
}

// isMisread reports whether a response gets other fields when it is decoded from what json.Marshal writes.
func isMisread(response reflect.Value) bool {
	for i := range response.NumField() {
		// A promoted UnmarshalJSON never reads the outer fields.
		if field := response.Type().Field(i); field.Anonymous && field.IsExported() && isResponse(field.Type) {
			return isMisread(response.Field(i))
		}
	}
	decoded := reflect.New(response.Type())
	before, _ := json.Marshal(response.Interface())
	err := json.Unmarshal(before, decoded.Interface())
	after, _ := json.Marshal(decoded.Elem().Interface())
	return err != nil || !bytes.Equal(before, after)
}

// jsonForID returns the uncorrected JSON of a value that has a response, and nil for other values. Stored IDs of sub-tasks
// and questions are derived from that form.
func jsonForID(value any) (encoded []byte) {
	if inner, ok := value.(sanitized); ok && containsResponse(reflect.ValueOf(inner.value), nil) {
		encoded, _ = json.Marshal(inner.value)
	}
	return encoded
}

// withRawResponses corrects the responses in encoded, which json.Marshal has made of value. raw is the part of an
// enclosing response from which value was decoded, or nil.
func withRawResponses(value reflect.Value, encoded, raw json.RawMessage) json.RawMessage {
	if !containsResponse(value, nil) {
		return encoded
	}
	switch value.Kind() {
	case reflect.Pointer, reflect.Interface:
		return withRawResponses(value.Elem(), encoded, raw)
	case reflect.Struct:
		var members map[string]json.RawMessage
		if json.Unmarshal(encoded, &members) != nil {
			return encoded
		}
		if isResponse(value.Type()) {
			return marshalResponse(value, members, raw)
		}
		for _, field := range jsonFieldsOf(value.Type()) {
			if member, err := value.FieldByIndexErr(field.index); err == nil && field.dropped == nil && members[field.name] != nil {
				members[field.name] = withRawResponses(member, members[field.name], nil)
			}
		}
		return joinJSON(members)
	case reflect.Map:
		members := reflect.New(reflect.MapOf(value.Type().Key(), rawMessageType))
		if json.Unmarshal(encoded, members.Interface()) != nil {
			return encoded
		}
		for key, member := range members.Elem().Seq2() {
			members.Elem().SetMapIndex(key, reflect.ValueOf(withRawResponses(value.MapIndex(key), member.Bytes(), nil)))
		}
		return joinJSON(members.Interface())
	}
	var items []json.RawMessage
	if json.Unmarshal(encoded, &items) != nil {
		return encoded
	}
	for i, item := range items {
		items[i] = withRawResponses(value.Index(i), item, nil)
	}
	return joinJSON(items)
}

// marshalResponse returns the raw JSON with the fields that have changed since it was decoded. For example, the program
// has redacted a text, or has accumulated a stream. encoded has the fields as json.Marshal writes them.
func marshalResponse(value reflect.Value, encoded map[string]json.RawMessage, raw json.RawMessage) json.RawMessage {
	original := reflect.New(value.Type()).Elem()
	original.Set(value)
	if response, ok := original.Addr().Interface().(apiResponse); ok {
		raw = json.RawMessage(response.RawJSON())
	}
	if original.SetZero(); !isUnicode(raw) || json.Unmarshal(raw, original.Addr().Interface()) != nil {
		original.SetZero()
		raw = json.RawMessage("{}")
	}
	var members map[string]json.RawMessage
	// A union may be a string or a list, which has no members.
	_ = json.Unmarshal(raw, &members)
	hasChanged := false
	for _, field := range jsonFieldsOf(value.Type()) {
		member := value.FieldByIndex(field.index)
		if field.dropped != nil || !member.CanInterface() || reflect.DeepEqual(member.Interface(), original.FieldByIndex(field.index).Interface()) {
			continue
		}
		changed := withRawResponses(member, encoded[field.name], members[field.name])
		if changed != nil && isInline(value.Type(), field) {
			return changed
		}
		hasChanged = true
		put(&members, field.name, changed)
	}
	if !hasChanged {
		return raw
	}
	return joinJSON(members)
}

// joinJSON encodes a map or a slice of valid [json.RawMessage] values, and adds no escapes to them.
func joinJSON(parts any) json.RawMessage {
	var joined bytes.Buffer
	encoder := json.NewEncoder(&joined)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(parts)
	return bytes.TrimSpace(joined.Bytes())
}
