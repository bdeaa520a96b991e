import "./ui/tokens.css";
import "./ui/base.css";
import "./ui/controls.css";
import "./ui/table.css";
import "./ui/ui.css";
import "./app/frame.css";
import { render } from "preact";
import { findFirstViewer } from "./api/login";
import { App } from "./app/App";

void findFirstViewer();
render(<App />, document.getElementById("app") ?? document.body);
