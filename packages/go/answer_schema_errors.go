package agenthub

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// From this length on, a keyword with one wrong letter is unlikely to be another word.
const distinctKeywordLength = 7

var (
	schemaTypeNames = []any{"null", "boolean", "integer", "number", "string", "array", "object"}
	numberKeywords  = strings.Fields("minimum maximum multipleOf minLength maxLength minItems maxItems minProperties maxProperties")
	nestingKeywords = strings.Fields("items prefixItems allOf anyOf oneOf not if contains propertyNames additionalProperties")
	mappingKeywords = strings.Fields("properties patternProperties $defs")
	commonKeywords  = slices.Concat(numberKeywords, nestingKeywords, mappingKeywords,
		strings.Fields("type enum required pattern uniqueItems exclusiveMinimum exclusiveMaximum"))
)

// checkKeywords finds the common mistakes in a JSON Schema, so that the call can return them. The broker finds the rest.
func checkKeywords(text string) error {
	var schema any
	if json.Unmarshal([]byte(text), &schema) == nil {
		if mistakes := schemaMistakes(schema, "#"); len(mistakes) > 0 {
			return fmt.Errorf("agenthub: Schema is wrong: %s", mistakes[0])
		}
	}
	return nil
}

func schemaMistakes(schema any, path string) (mistakes []string) {
	switch schema := schema.(type) {
	case bool:
	case []any:
		for index, part := range schema {
			mistakes = append(mistakes, schemaMistakes(part, fmt.Sprintf("%s/%d", path, index))...)
		}
	case map[string]any:
		for _, keyword := range slices.Sorted(maps.Keys(schema)) {
			if value := schema[keyword]; value != nil {
				mistakes = append(mistakes, keywordMistakes(keyword, value, path+"/"+keyword)...)
			}
		}
	default:
		return []string{path + " must be a schema"}
	}
	return mistakes
}

func keywordMistakes(keyword string, value any, path string) (mistakes []string) {
	_, isNumber := value.(float64)
	list, isList := value.([]any)
	switch {
	case keyword == "type":
		if !isList {
			list = []any{value}
		}
		if slices.ContainsFunc(list, func(name any) bool { return !slices.Contains(schemaTypeNames, name) }) {
			return []string{fmt.Sprintf("%s must be one or more of %v", path, schemaTypeNames)}
		}
	case keyword == "enum" && !isList:
		return []string{path + " must be a list"}
	case slices.Contains(numberKeywords, keyword) && !isNumber:
		return []string{path + " must be a number"}
	case slices.Contains(nestingKeywords, keyword):
		return schemaMistakes(value, path)
	case slices.Contains(mappingKeywords, keyword):
		parts, _ := value.(map[string]any)
		for _, name := range slices.Sorted(maps.Keys(parts)) {
			mistakes = append(mistakes, schemaMistakes(parts[name], path+"/"+name)...)
		}
	case !slices.Contains(commonKeywords, keyword) && !strings.Contains(keyword, "_"):
		for _, intended := range commonKeywords {
			if isMisspelling(strings.ToLower(keyword), strings.ToLower(intended)) {
				return []string{path + " is no keyword; did you mean " + intended + "?"}
			}
		}
	}
	return mistakes
}

func isMisspelling(given, keyword string) bool {
	a, b := given, keyword
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	if a == b || (len(b) > 1 && a == b[1:2]+b[:1]+b[2:]) {
		return true
	}
	restOfA, restOfB := a[min(1, len(a)):], b[min(1, len(b)):]
	return len(keyword) >= distinctKeywordLength && (restOfA == restOfB || restOfA == b || a == restOfB)
}
