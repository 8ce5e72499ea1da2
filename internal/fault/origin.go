package fault

import (
	"fmt"
	"reflect"
	"runtime"
	"strings"
)

// Origin returns the name of the function that made the error with New, or "".
func (e *Error) Origin() string {
	frame, _ := runtime.CallersFrames(e.origin[:]).Next()
	return frame.Function
}

// Subject returns what the error is about, one value on each line: the paths, URLs, places and hosts among the
// arguments of New, and the arguments of About.
func (e *Error) Subject() string { return e.subject }

// About adds values to the subject that New cannot recognize, such as the name of a condition, and returns e.
func (e *Error) About(values ...string) *Error {
	for _, value := range values {
		e.subject += value + "\n"
	}
	return e
}

// subjectIn returns an argument of a message as text, and whether it is a location rather than prose or a quantity.
func subjectIn(arg any) (text string, ok bool) {
	switch v := reflect.ValueOf(arg); arg.(type) {
	case string:
		text = v.String()
		return text, isLocation(text) && !strings.Contains(text, " ") // a sentence may begin with a path
	case error:
		return "", false
	case fmt.Stringer:
		if v.CanInt() || v.CanUint() {
			return "", false
		}
		text = fmt.Sprint(arg)
		return text, !strings.Contains(text, " ")
	}
	return "", false
}
