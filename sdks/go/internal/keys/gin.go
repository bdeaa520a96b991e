package keys

import (
	"context"
	"net/http"
	"reflect"
)

// It is gin.ContextKey, under which a *gin.Context has itself.
const ginContextKey = "_gin-gonic/gin/contextkey"

// RequestOfGin returns the request of a *gin.Context, also through contexts derived from it, or
// nil. By default, gin's context hides the values of its request's context.
func RequestOfGin(ctx context.Context) *http.Request {
	// This module must not import gin.
	gin := reflect.Indirect(reflect.ValueOf(ctx.Value(ginContextKey)))
	if gin.Kind() != reflect.Struct {
		return nil
	}
	field := gin.FieldByName("Request")
	if !field.IsValid() {
		return nil
	}
	request, _ := field.Interface().(*http.Request)
	return request
}
