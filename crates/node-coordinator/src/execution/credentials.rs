//! Removes the credentials of services from the views of transactions, because a service may echo a
//! secret in its response, and users who read a transaction must not see it. `execution` and `api`
//! call this before a view leaves the node.
//!
//! Most responses lose their credentials when they arrive. Only the outputs that a later call
//! computes with, and the calls that are made from them, still have any.

use handfast_log::Entry;
use handfast_participants::service::Service;
use handfast_wire::{self as wire, RawJson};
use serde_json::Value;

use super::Execution;

impl Execution {
    pub(super) fn hide_credentials_in_outputs(&self, view: &mut wire::Transaction) {
        for branch in &mut view.branches {
            if branch.output.is_none() && branch.output_json.is_none() && branch.items.is_none() {
                continue;
            }
            let Some(service) = self.service_with_credentials(&branch.resource) else { continue };
            branch.output.iter_mut().for_each(|output| hide_in_value(service, output));
            branch.output_json.iter_mut().for_each(|output| hide_in_text(service, output));
            for failure in branch.items.iter_mut().flat_map(|items| &mut items.failures) {
                hide_in_raw_json(service, &mut failure.output);
            }
        }
    }

    /// Hides credentials in the values of a view's calls, which may come from the output of any
    /// branch.
    pub(crate) fn hide_credentials_in_calls(&self, view: &mut wire::Transaction) {
        for service in self.services_with_credentials(view) {
            for branch in &mut view.branches {
                for sent in branch.calls.iter_mut().filter_map(|call| call.sent.as_mut()) {
                    hide_in_text(service, &mut sent.call);
                    sent.body.iter_mut().for_each(|body| hide_in_text(service, body));
                    sent.params.iter_mut().flatten().for_each(|it| hide_in_value(service, it));
                }
                for failure in branch.items.iter_mut().flat_map(|items| &mut items.failures) {
                    hide_in_raw_json(service, &mut failure.item);
                }
            }
        }
    }

    /// Hides credentials in the records of a timeline, before it shortens their outputs.
    pub(crate) fn hide_credentials_in_records(&self, view: &wire::Transaction, all: &mut [Entry]) {
        for service in self.services_with_credentials(view) {
            all.iter_mut().for_each(|entry| hide_in_text(service, &mut entry.body));
        }
    }

    /// Hides the credentials of all services in a text that is about to be recorded, and that no
    /// call computes with.
    pub(super) fn hide_all_credentials(&self, text: &mut String) {
        for service in self.resources.keys().filter_map(|it| self.service_with_credentials(it)) {
            hide_in_text(service, text);
        }
    }

    fn services_with_credentials(&self, view: &wire::Transaction) -> Vec<&Service> {
        let mut services: Vec<&Service> = Vec::new();
        for branch in &view.branches {
            let service = self.service_with_credentials(&branch.resource);
            let is_new = |new: &&Service| !services.iter().any(|it| std::ptr::eq(*it, *new));
            services.extend(service.filter(is_new));
        }
        services
    }

    fn service_with_credentials(&self, resource: &str) -> Option<&Service> {
        self.resources.get(resource)?.participant.as_service().filter(|it| it.has_credentials())
    }
}

fn hide_in_text(service: &Service, text: &mut String) {
    if let Some(hidden) = service.without_credentials(text) {
        *text = hidden;
    }
}

fn hide_in_value(service: &Service, value: &mut Value) {
    if let Some(hidden) = service.without_credentials(&value.to_string()) {
        *value = serde_json::from_str(&hidden).unwrap_or_default();
    }
}

fn hide_in_raw_json(service: &Service, json: &mut RawJson) {
    if let Some(hidden) = service.without_credentials(json.text()) {
        *json = RawJson::try_from(hidden).unwrap_or_default();
    }
}
