name: bench-yaml
version: 1
branches:
  - { name: first, resource: noop, kind: step, do: POST /first, undo: POST /undo }
  - { name: second, resource: noop, kind: step, do: POST /second, undo: POST /undo }
