//! Background jobs that keep failing or are stuck.

use super::{kinds, remedy};
use sojourn_admin::SeenNode;
use sojourn_gateway::{health::Finding, notation::about};

pub fn of_node(SeenNode { node, http, figures, .. }: &SeenNode) -> impl Iterator<Item = Finding> {
    figures.named("sojourn_controller_unhealthy_seconds").map(move |metric| {
        let subject = format!("controller {} on {node}", metric.label("controller"));
        let (state, time) = (metric.label("state"), about(metric.value as u64 * 1_000));
        let problem = match metric.label("error") {
            "" => format!("The {subject} has been {state} for {time}."),
            error => format!("The {subject} has been {state} for {time}. Last error: {error}."),
        };
        kinds::CONTROLLER.warning(&subject, problem, remedy::on_machine(http, "sudo journalctl -u sojourn -n 50"))
    })
}

#[cfg(test)]
mod tests {
    use crate::health::{findings, healthy};
    use sojourn_gateway::health::Figures;

    #[test]
    fn an_unhealthy_controller_is_named_with_its_last_error() {
        let mut seen = healthy::world();
        seen.nodes[1].figures = Figures::judged(
            r#"sojourn_controller_unhealthy_seconds{controller="expiry",error="disk full",state="failing"} 900"#,
        );
        let found = findings(&seen).into_iter().find(|finding| finding.kind == "controller").expect("a finding");
        assert!(found.problem.starts_with("The controller expiry on na-1 has been failing for "), "{found:?}");
        assert!(found.problem.ends_with("Last error: disk full."), "{found:?}");
    }
}
