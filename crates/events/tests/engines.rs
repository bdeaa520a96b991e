//! The engine passes the suite, and so does the model that the other tests compare it with.

use std::{cell::RefCell, sync::Arc};

use handfast_events::{
    Engine, NodeStore,
    conformance::{self, Home, conformance, node_conformance},
    transfer::EventItem,
};
use handfast_log::{LogError, transfer::Import};

use crate::{model::Model, scratch::Scratch};

#[test]
fn the_model_conforms() {
    conformance(conformance::Engine {
        fresh: &mut Model::default,
        reopen: &mut |model: Model| model,
    });
}

#[test]
fn the_engine_conforms_when_killed() {
    let kept = Kept::default();
    conformance(conformance::Engine {
        fresh: &mut || kept.open(Scratch::new()),
        // Its threads still work there, but not on the image.
        reopen: &mut |_store: Engine| kept.open(Scratch::image(&kept.last())),
    });
}

#[test]
fn the_engine_conforms_when_closed() {
    let kept = Kept::default();
    conformance(conformance::Engine {
        fresh: &mut || kept.open(Scratch::new()),
        reopen: &mut |store: Engine| {
            store.close().unwrap();
            Engine::open(&kept.last()).unwrap()
        },
    });
}

#[test]
fn the_engine_conforms_without_its_index() {
    let kept = Kept::default();
    conformance(conformance::Engine {
        fresh: &mut || kept.open(Scratch::new()),
        reopen: &mut |store: Engine| {
            store.close().unwrap();
            std::fs::remove_dir_all(kept.last().join("index")).unwrap();
            Engine::open(&kept.last()).unwrap()
        },
    });
}

#[test]
fn the_engine_can_run_a_node() {
    node_conformance(&mut || Box::new(Scratch::new()));
}

impl Home for Scratch {
    fn open(&self) -> Result<Arc<dyn NodeStore>, LogError> {
        Ok(Arc::new(Engine::open(&self.dir)?))
    }

    fn import(&self) -> Result<Box<dyn Import<EventItem>>, LogError> {
        Engine::import(&self.dir)
    }
}

/// Directories that live as long as the test.
#[derive(Default)]
struct Kept(RefCell<Vec<Scratch>>);

impl Kept {
    fn open(&self, scratch: Scratch) -> Engine {
        let store = scratch.open().unwrap();
        self.0.borrow_mut().push(scratch);
        store
    }

    fn last(&self) -> std::path::PathBuf {
        self.0.borrow().last().unwrap().dir.clone()
    }
}
