// Package backport has the parts of later standard libraries that the SDK uses, so that its module
// asks only for Go 1.24.
package backport

import (
	"errors"
	"iter"
	"reflect"
	"sync"
)

// AsType is errors.AsType of Go 1.26.
func AsType[E error](err error) (found E, ok bool) {
	// Otherwise each success would allocate the target.
	if err == nil {
		return found, false
	}
	var target E
	ok = errors.As(err, &target)
	return target, ok
}

// Fields is the method of reflect.Type in Go 1.26.
func Fields(t reflect.Type) iter.Seq[reflect.StructField] {
	return func(yield func(reflect.StructField) bool) {
		for at := range t.NumField() {
			if !yield(t.Field(at)) {
				return
			}
		}
	}
}

// WaitGroup has the method Go of Go 1.25.
type WaitGroup struct{ group sync.WaitGroup }

// Go runs work in a new goroutine.
func (w *WaitGroup) Go(work func()) {
	w.group.Add(1)
	go func() {
		defer w.group.Done()
		work()
	}()
}

// Wait returns when all work has ended.
func (w *WaitGroup) Wait() { w.group.Wait() }
