//! The ordinary Django app of `deploy/examples/django`, behind which a region loses its leader and restarts.

use crate::app::{App, Visitor, as_any, copy_of, hurt, install_pip, required, with_traffic};
use anyhow::ensure;
use sojourn_test_kit::{
    Launch,
    cluster::{Region, Spec},
};

const VISITORS: usize = 8;

/// The node that the application is pointed at. Django takes a session that it cannot read for none, so what happens to
/// this node happens between visits.
const ASKED: usize = 0;

#[test]
#[ignore = "third-party application: run by .ci/full"]
fn django_sessions_survive_the_leader_and_a_rolling_restart() -> anyhow::Result<()> {
    let Some(python) = required("python3") else { return Ok(()) };
    let directory = copy_of("django")?;
    let python = install_pip(&python, &directory)?;
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let mut region = Region::start(&Spec::default())?;
    let launch = Launch::new("django", python, &directory).arguments(["app.py"]);
    let apps = [App::start(launch, region.nodes()[ASKED].resp)?];

    let visitors = with_traffic(&apps, VISITORS, |traffic| {
        // Any leader but the node that is asked; there are four shards on three nodes.
        let leaders =
            (0..32).map(|number| region.lead(&format!("key-{number}"))).collect::<anyhow::Result<Vec<_>>>()?;
        let victim = leaders.into_iter().find(|lead| lead.node != ASKED).map_or(1, |lead| lead.node);
        hurt(&mut region, victim, &[1, 2], traffic)
    })?;
    region.shut_down(ASKED)?;
    region.start_node(ASKED)?;
    region.wait_ready()?;

    visitors.iter().try_for_each(|visitor| visitor.visit_each(&apps))?;
    as_any(&visitors, |visitor| log_in_and_out(&apps[0], visitor))
}

fn log_in_and_out(app: &App, visitor: &Visitor) -> anyhow::Result<()> {
    let cookie = visitor.cookie();
    let (_, renamed) = app.ask("GET", "/login/ada", &cookie, "")?;
    ensure!(renamed != cookie, "a login keeps the id");
    let (visit, _) = app.ask("GET", "/", &renamed, "")?;
    ensure!(visit["user"] == "ada" && visit["views"] == visitor.acknowledged() + 1, "{visit}");
    app.ask("GET", "/logout", &renamed, "")?;
    for gone in [cookie, renamed] {
        let (visit, _) = app.ask("GET", "/", &gone, "")?;
        ensure!(visit["views"] == 1, "a session that has ended is there again: {visit}");
    }
    Ok(())
}
