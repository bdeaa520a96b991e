package handfast

import (
	"log/slog"

	"handfast/internal/wire"
)

// DescribeError sets the function that gives the text of a function's error or panic for the node,
// and returns the worker. Use it if errors may quote personal data. The node then gets this text,
// the error's type and places in the source; if describe panics, only the type. The worker's own
// log still has the error. DescribeError panics if the worker has started.
func (w *Worker) DescribeError(describe func(error) string) *Worker {
	if w.isStarted.Load() {
		panic(mistake("the worker has started: call DescribeError before Start or Run"))
	}
	w.describeError = describe
	return w
}

// errorDescriber is the application's DescribeError.
type errorDescriber func(error) string

// textOf returns false if the application's function has panicked.
func (describe errorDescriber) textOf(failure error, logger *slog.Logger) (text string, ok bool) {
	err := func() (err error) {
		defer recoverInto(&err)
		text = describe(failure)
		return nil
	}()
	if err != nil {
		logger.Error("handfast: DescribeError has failed", withFailure(nil, err)...)
	}
	return cut(text, messageBytesMax), err == nil
}

// exceptionOf leaves out the causes, whose texts are those that the application wants to replace.
func (describe errorDescriber) exceptionOf(
	failure error, function any, logger *slog.Logger,
) *wire.WorkerException {
	name := typeOf(failure)
	text, ok := describe.textOf(failure, logger)
	if !ok {
		return &wire.WorkerException{Type: name}
	}
	return newException(name, text, placeOf(failure, function))
}

// detailOf returns the text for the response to a failed call. The node stores and shows it, so by
// default the error's text stays here.
func (s *Service) detailOf(failure error) string {
	if s.config.DescribeError == nil {
		return seeLog
	}
	if text, ok := errorDescriber(s.config.DescribeError).textOf(failure, s.logger()); ok {
		return text
	}
	return typeOf(failure)
}
