// Prints the public names of the module in the current directory, in the form that ../listing.rs
// describes. As in Go's own promise, a struct may get fields.
package main

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"
)

func main() {
	list := exec.Command("go", "list", "-export", "-f", "{{.ImportPath}}\t{{.Export}}", "./...")
	list.Stderr = os.Stderr
	output, err := list.Output()
	if err != nil {
		log.Fatal(err)
	}
	for line := range strings.Lines(string(output)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if strings.Contains(path, "/internal") {
			continue
		}
		open := func(string) (io.ReadCloser, error) { return os.Open(file) }
		found, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(path)
		if err != nil {
			log.Fatal(err)
		}
		for _, name := range found.Scope().Names() {
			if token.IsExported(name) {
				listObject(path+"."+name, found.Scope().Lookup(name))
			}
		}
	}
}

func emit(name, member string, facts ...string) {
	fmt.Println(strings.Join(append([]string{name, member}, facts...), "\t"))
}

// text leaves out the SDK's packages and the names of parameters, which may change.
func text(of types.Type) string {
	if signature, is := of.(*types.Signature); is {
		variadic := map[bool]string{true: "..."}[signature.Variadic()]
		return fmt.Sprintf("func%s(%s%s) (%s)", typeParameters(signature.TypeParams()),
			tuple(signature.Params()), variadic, tuple(signature.Results()))
	}
	return types.TypeString(of, func(in *types.Package) string {
		if strings.HasPrefix(in.Path(), "handfast") {
			return ""
		}
		return in.Name()
	})
}

func tuple(of *types.Tuple) string {
	var parts []string
	for variable := range of.Variables() {
		parts = append(parts, text(variable.Type()))
	}
	return strings.Join(parts, ", ")
}

func typeParameters(of *types.TypeParamList) (all string) {
	for parameter := range of.TypeParams() {
		all += "[" + text(parameter.Constraint()) + "]"
	}
	return all
}

func listObject(name string, object types.Object) {
	switch object := object.(type) {
	case *types.Const:
		emit(name, "", "const "+text(object.Type())+" = "+object.Val().ExactString())
	case *types.TypeName:
		listType(name, types.Unalias(object.Type()))
	default:
		emit(name, "", text(object.Type()))
	}
}

func listType(name string, of types.Type) {
	if named, is := of.(*types.Named); is {
		emit(name, "", "type"+typeParameters(named.TypeParams()))
	}
	if types.Comparable(of) {
		emit(name, "", "comparable")
	}
	switch underlying := of.Underlying().(type) {
	case *types.Struct:
		listFields(name, underlying)
	case *types.Interface:
		required, isSealed := "requires", false
		for method := range underlying.Methods() {
			required += " " + method.Name()
			isSealed = isSealed || !method.Exported()
		}
		if !isSealed {
			emit(name, "", required)
		}
	default:
		emit(name, "", text(underlying))
	}
	for method := range types.NewMethodSet(types.NewPointer(of)).Methods() {
		if method.Obj().Exported() {
			emit(name, "."+method.Obj().Name(), text(method.Type()))
		}
	}
	for method := range types.NewMethodSet(of).Methods() {
		if method.Obj().Exported() {
			emit(name, "."+method.Obj().Name(), text(method.Type()), "on values")
		}
	}
}

func listFields(name string, of *types.Struct) {
	for field := range of.Fields() {
		if field.Exported() {
			emit(name, "."+field.Name(), text(field.Type()))
		}
		if inner, is := field.Type().Underlying().(*types.Struct); is && field.Embedded() {
			listFields(name, inner)
		}
	}
}
