//! Decides which digest each app of a request gets. In a project, all apps with an image of one name change together.
//! Pure.

use api::images::ImageFacts;
use sdk::Calls;
use sdk::server::CodedError;
use small_code::SortedMap;
use types::{AgentId, Role};

use super::draft::Draft;
use super::{Impossibles, ServiceScheduler};
use crate::app::App;
use crate::path::PathId;
use crate::project::{SERVICE, keys_by_name, plain};
use crate::request::{Existing, Inspected, Note, Pull};

/// Beginning of the names of images that a client has built. No registry has them.
const BUILT: &str = "built.invalid/";

/// Maximum number of agents in a question. Those of earlier versions cannot answer it.
const CANDIDATES: usize = 32;

/// A question to agents about an image.
#[derive(Debug)]
pub(super) struct Query {
    pub(super) name: String,
    /// App that keeps the image which its agent has pulled. `None`: the question is what the name refers to now.
    pub(super) pulled_by: Option<PathId>,
    /// Role and name of the secret with the credentials for the registry. `None`: agents use their own.
    pub(super) secret: Option<(Role, String)>,
    /// Agents to ask, one after the other.
    pub(super) agents: Vec<AgentId>,
    /// True if an app cannot start until the image has been looked up.
    pub(super) is_needed: bool,
}

/// Everything that decides about the image of an app.
#[derive(Debug)]
struct Situation<'a> {
    /// The image that the app has had under this name. `None`: the name is new.
    known: Option<ImageFacts>,
    /// True if the app keeps the known image, whatever its tag refers to.
    stays: bool,
    /// Image that the tag refers to now. `None`: no agent was asked.
    answer: Option<&'a Inspected>,
}

/// The image of an app.
#[derive(Debug, PartialEq)]
enum Choice {
    /// This one is what was asked for.
    Use(ImageFacts),
    /// This one, although the tag refers to another.
    Outdated(ImageFacts),
    /// This one, because the tag could not be resolved for this reason.
    Unconfirmed(ImageFacts, String),
    /// The image is unknown for this reason. `is_final`: it does not exist, or access is denied.
    Unknown { why: String, is_final: bool },
}

/// The reason why an image keeps its digest, although its tag may refer to another one.
#[derive(Debug)]
enum Hold {
    /// This app has data, which another version may be unable to read.
    Data(PathId),
    /// The request or the policy of an app forbids a pull.
    Policy,
}

fn choose(Situation { known, stays, answer }: Situation<'_>) -> Choice {
    match (known, answer) {
        (Some(known), Some(Ok(now))) if stays && known.digest != now.digest => {
            Choice::Outdated(known)
        }
        (_, Some(Ok(now))) => Choice::Use(now.clone()),
        (Some(known), None) => Choice::Use(known),
        (known, Some(Err(problem))) => match known.or(problem.pulled.as_deref().cloned()) {
            Some(facts) => Choice::Unconfirmed(facts, problem.text.clone()),
            None => Choice::Unknown { why: problem.text.clone(), is_final: problem.is_final },
        },
        (None, None) => Choice::Unknown { why: "no agent was asked".to_owned(), is_final: false },
    }
}

/// Checks that the chosen image of an app has the health check that its instances need in order to start.
fn check_health_of_image(app: &App, draft: &Draft) -> Result<(), CodedError> {
    let lacks = draft.images.get(&app.id).is_some_and(|it| it.lacks_health_check);
    if !lacks || !app.needs_check_of_image() || draft.is_task || draft.request.only_pull {
        return Ok(());
    }
    Err(CodedError::refused(format!(
        "nothing was changed: {} needs the health check of its image, which has none: give it a `healthcheck` with a `test`, update \
         the image with --pull=always, or let no service of any profile wait for it with `service_healthy`",
        app.id
    )))
}

impl ServiceScheduler {
    /// Returns the name of an app's image, and its policy. `None`: the request does not resolve it.
    pub(super) fn policy<'a>(&self, app: &'a App, draft: &Draft) -> Option<(&'a String, Pull)> {
        let docker = app.docker().filter(|it| !it.image.starts_with(BUILT))?;
        if draft.request.existing == Existing::Kept && self.service(&app.id).is_some() {
            return None;
        }
        Some(match draft.request.pull_of(&app.id)? {
            Pull::Newer if docker.force_pull_image => (&docker.image, Pull::Always),
            Pull::Newer if draft.request.pull_if_missing.contains(&app.id) => {
                (&docker.image, Pull::Missing)
            }
            pull => (&docker.image, pull),
        })
    }

    /// Returns the stored definition of an app, if it has the same image.
    fn with_same_image(&self, app: &App) -> Option<&App> {
        self.stored(&app.id).filter(|stored| stored.has_image_of(app))
    }

    /// Returns the stored definition of an app, or that of the removed app whose data it gets, if it has the same
    /// image.
    fn last_with_same_image(&self, app: &App) -> Option<&App> {
        self.last_with_data(app).filter(|it| it.has_image_of(app))
    }

    /// Gives an app with data the digest that it has had, if the client has sent none and asks for no pull. Otherwise
    /// `services apply` and clients of earlier releases would start the data with whatever the tag refers to.
    pub(super) fn keep_digest(&self, app: &mut App) {
        let is_open = app.docker().is_some_and(|it| !it.force_pull_image);
        if is_open
            && app.pinned_digest().is_none()
            && app.has_data()
            && let Some(last) = self.last_with_same_image(app)
        {
            app.pin_like(last);
        }
    }

    /// Returns the stored apps of a project that its request does not contain.
    fn unselected<'a>(&'a self, draft: &'a Draft) -> impl Iterator<Item = &'a App> {
        let services = draft.group.iter().flat_map(|group| self.services_in(group));
        let others = services.filter(|it| !draft.change.apps.contains_key(&it.path));
        others.filter_map(|it| Some(&*it.wanted.as_ref()?.app))
    }

    /// Returns the apps that share the digest of an app, including itself. Those of the request come first.
    pub(super) fn peers_by_image<'a>(&'a self, app: &'a App, draft: &'a Draft) -> Vec<&'a App> {
        if draft.group.is_none() {
            return vec![app];
        }
        let all = draft.change.apps.values().flatten().chain(self.unselected(draft));
        all.filter(|it| it.has_image_of(app)).collect()
    }

    /// Returns whether an app has data, or has had some with this image. A request lacks the volumes that images
    /// declare.
    fn has_data_with_image(&self, app: &App, draft: &Draft) -> bool {
        let pinned = draft.group.as_ref().and_then(|it| self.project(it)?.image_for(app));
        let recorded = pinned.is_some_and(|(id, it)| *id == app.id && it.has_data);
        app.has_data() || self.with_same_image(app).map_or(recorded, App::has_data)
    }

    /// Returns why the image of an app keeps its digest. `None`: it gets the one that its tag has now.
    fn hold(&self, app: &App, draft: &Draft) -> Option<Hold> {
        let (peers, request) = (self.peers_by_image(app, draft), &draft.request);
        if request.existing == Existing::Kept
            && peers.iter().any(|it| self.service(&it.id).is_some())
        {
            return Some(Hold::Policy);
        }
        let selected = || peers.iter().filter(|it| draft.change.apps.contains_key(&it.id));
        if selected().any(|it| request.pull_of(&it.id) == Some(Pull::Always)) {
            return None;
        }
        let with_data =
            Vec::from_iter(peers.iter().filter(|it| self.has_data_with_image(it, draft)));
        let waiting =
            with_data.iter().filter(|it| it.docker().is_some_and(|it| !it.force_pull_image));
        let waiting = waiting.map(|it| &it.id).max_by_key(|id| **id == app.id);
        // The data of a service also counts after `down`, and after it has got another name.
        let project = draft.group.as_ref().and_then(|it| self.project(it));
        let recorded = project.into_iter().flat_map(|it| it.with_image_of(app));
        let mut absent = recorded.filter(|(id, it)| {
            let is_present = draft.change.apps.get(*id).is_some_and(Option::is_some);
            with_data.is_empty() && it.has_data && !is_present
        });
        if let Some(id) = waiting.or_else(|| Some(absent.next()?.0)) {
            return Some(Hold::Data(id.clone()));
        }
        let is_missing = |it: &&App| self.policy(it, draft).is_some_and(|it| it.1 == Pull::Missing);
        selected().any(is_missing).then_some(Hold::Policy)
    }

    /// Returns the image that an app or its project has had under the present name.
    fn known(&self, app: &App, draft: &Draft) -> Option<ImageFacts> {
        let stored = self.with_same_image(app);
        let pinned = draft.group.as_ref().and_then(|it| self.project(it)?.image_for(app));
        let own = pinned.filter(|(id, _)| **id == app.id).map(|it| it.1);
        // A single task runs what its service runs, also after a pull.
        let chosen = own.filter(|it| !(it.is_pulled && draft.is_task && stored.is_some()));
        // Data that a release without digests has written belongs to the image on its agent.
        let shared = pinned.filter(|_| !stored.is_some_and(App::has_data));
        let candidates = [
            chosen.map(|it| it.facts.clone()),
            self.last_with_same_image(app)
                .filter(|_| stored.is_some() || pinned.is_none())
                .map(App::image_facts),
            shared.map(|(_, it)| it.facts.clone()),
        ];
        if let Some(facts) = candidates.into_iter().flatten().find(|it| !it.digest.is_empty()) {
            return Some(facts);
        }
        let peers = self.peers_by_image(app, draft);
        match [app].into_iter().chain(peers).find_map(|it| draft.pulled.get(&it.id)) {
            Some(Ok(facts)) => Some(facts.clone()),
            Some(Err(problem)) => problem.pulled.as_deref().cloned().or_else(|| {
                // The app has run under this name, and its agent may still have that image.
                let has_run = stored.is_some() || own.is_some();
                (has_run && !problem.is_final).then(ImageFacts::default)
            }),
            None => own.map(|it| it.facts.clone()),
        }
    }

    /// Returns the image of an app with this name, and why it does not follow its tag.
    fn choice(&self, app: &App, name: &str, draft: &Draft) -> (Choice, Option<Hold>) {
        let (known, hold) = (self.known(app, draft), self.hold(app, draft));
        let answer = self.answer(app, name, draft);
        (choose(Situation { known, stays: hold.is_some(), answer }), hold)
    }

    /// Returns what the name of an app's image refers to now. All spellings in a project, such as `web` and
    /// `web:latest`, share the first answer.
    fn answer<'a>(&'a self, app: &'a App, name: &str, draft: &'a Draft) -> Option<&'a Inspected> {
        let peers = self.peers_by_image(app, draft);
        let mut answers =
            peers.iter().filter_map(|it| draft.request.images.get(&it.docker()?.image));
        answers.find(|it| it.is_ok()).or_else(|| draft.request.images.get(name))
    }

    /// Returns an image with its digest, if it would replace another that the app runs. The registry may have deleted
    /// it since it was recorded.
    fn not_yet_run(&self, app: &App, image: Option<&ImageFacts>) -> Option<String> {
        let (runs, digest) = (self.with_same_image(app)?.pinned_digest()?, &image?.digest);
        let name = &app.docker()?.image;
        (!digest.is_empty() && digest != runs).then(|| format!("{name}@{digest}"))
    }

    /// Returns the questions about the images of a draft.
    pub(super) fn queries(&self, draft: &Draft, calls: &Calls) -> Vec<Query> {
        let (mut by_name, mut queries) = (SortedMap::new(), Vec::new());
        let volumes = self.volumes();
        let homes = volumes.iter().filter_map(|it| Some((&it.app, it.agent_id.as_ref()?)));
        let homes = homes.collect::<SortedMap<_, _>>();
        for app in draft.change.apps.values().flatten() {
            let Some((name, pull)) = self.policy(app, draft) else { continue };
            // Agents use their credentials only for clients that may run the app.
            if calls.claim(&mut app.user.clone()).is_err() {
                continue;
            }
            let known = self.known(app, draft);
            let secret = app.image_secret().map(|name| (self.role.clone(), name.to_owned()));
            // Data that a release without digests has left belongs to the image on its agent.
            let lacks_digest = known.as_ref().is_none_or(|it| it.digest.is_empty());
            if lacks_digest
                && self.has_data_with_image(app, draft)
                && self.hold(app, draft).is_some()
            {
                let service = self.service(&app.id).filter(|_| self.with_same_image(app).is_some());
                let members = service.into_iter().flat_map(|it| &it.members);
                let mut agents = members.filter_map(|id| Some(&self.instance(*id)?.place.agent_id));
                // A renamed service finds the volume of its predecessor by the key.
                let by_key = || {
                    let keys = keys_by_name(app);
                    let mut earlier = volumes
                        .iter()
                        .filter(|it| !it.is_named && it.app.parent() == app.id.parent());
                    earlier
                        .find(|it| keys.iter().any(|(_, key)| plain(key) == it.name))?
                        .agent_id
                        .as_ref()
                };
                let home = draft.written.mounted_by(app).next().map(|it| &it.agent_id);
                let home = home.or(homes.get(&app.id).copied());
                if let Some(agent) = agents.next().or(home).or_else(by_key) {
                    let (pulled_by, agents) = (Some(app.id.clone()), vec![agent.clone()]);
                    let (name, secret) = (name.clone(), secret.clone());
                    queries.push(Query { name, pulled_by, secret, agents, is_needed: false });
                }
            }
            if let Some(name) = self.not_yet_run(app, known.as_ref())
                && !draft.request.images.contains_key(&name)
            {
                let (secret, agents) = (secret.clone(), self.agents_for(app, CANDIDATES));
                queries.push(Query { name, pulled_by: None, secret, agents, is_needed: false });
            }
            if (known.is_none() || pull != Pull::Missing)
                && !draft.request.images.contains_key(name)
            {
                let query = by_name.entry(name).or_insert_with(|| {
                    let agents = self.agents_for(app, CANDIDATES);
                    Query {
                        name: name.clone(),
                        pulled_by: None,
                        secret: None,
                        agents,
                        is_needed: false,
                    }
                });
                query.secret = query.secret.take().or(secret);
                query.is_needed |= known.is_none() && self.needs_facts(app, draft);
            }
        }
        by_name.into_values().chain(queries).collect()
    }

    /// Returns whether an app must wait for an answer about a new image. A service of a project would otherwise lack
    /// its volumes, and an instance that ends before its successor starts could end for an image that does not exist.
    fn needs_facts(&self, app: &App, draft: &Draft) -> bool {
        let ends_first = app.keeps_data() || app.upgrade_strategy.minimum_health_capacity < 1.0;
        let runs = self.service(&app.id).is_some_and(|service| !service.members.is_empty());
        (draft.group.is_some() || ends_first && runs)
            && draft.request.impossible == Impossibles::Refused
            && self.with_same_image(app).is_none()
    }

    /// Sets the digests of the apps in a draft, and adds the other apps of their project whose images change with
    /// theirs. An app that has ended, such as a migration, gets the new image when it is selected again.
    pub(super) fn pin_images(&self, draft: &mut Draft) -> Result<(), CodedError> {
        let follows = |app: &&App| {
            let is_shared = draft.change.apps.values().flatten().any(|it| it.has_image_of(app));
            let name = self.policy(app, draft).filter(|_| is_shared);
            let facts = name.and_then(|(name, _)| match self.choice(app, name, draft).0 {
                Choice::Use(it) | Choice::Outdated(it) | Choice::Unconfirmed(it, _) => Some(it),
                Choice::Unknown { .. } => None,
            });
            app.pinned_digest().zip(facts).is_some_and(|(own, it)| own != it.digest)
                && !draft.request.volumes.orphans.contains(&app.id)
                && !self.has_ended(&app.id)
        };
        let others = self.unselected(draft).filter(|_| !draft.is_task && !draft.request.only_pull);
        for app in Vec::from_iter(others.filter(follows).cloned()) {
            draft.notes.push(Note::info(&app.id, "is updated too, because it has the same image"));
            draft.request.dependencies.insert(app.id.clone());
            draft.change.apps.insert(app.id.clone(), Some(app));
        }
        let mut apps = draft.change.apps.clone();
        for app in apps.values_mut().flatten() {
            self.pin_image(app, draft)?;
            check_health_of_image(app, draft)?;
        }
        draft.change.apps = apps;
        Ok(())
    }

    fn pin_image(&self, app: &mut App, draft: &mut Draft) -> Result<(), CodedError> {
        let Some((name, _)) = self.policy(app, draft) else {
            self.keep_digest(app);
            // The client may know an image that no agent is asked about.
            let given = app.docker().and_then(|it| draft.request.images.get(&it.image));
            if let Some(Ok(facts)) = given.filter(|_| draft.request.existing != Existing::Kept) {
                draft.images.insert(app.id.clone(), facts.clone());
            }
            return Ok(());
        };
        let (id, name) = (app.id.clone(), name.clone());
        let (choice, hold) = self.choice(app, &name, draft);
        if hold.is_none() && self.answer(app, &name, draft).is_some_and(Result::is_ok) {
            draft.renewed.insert(id.clone());
        }
        let update = match (&draft.group, id.names().next_back()) {
            (Some(_), Some(last)) => {
                let service = app.labels.get(SERVICE).map_or(last, String::as_str);
                format!("`tepui compose up --pull=always {service}`")
            }
            _ => "--pull=always".to_owned(),
        };
        let missing = match &choice {
            Choice::Unknown { why, .. } => Some(why),
            Choice::Unconfirmed(facts, why) if *facts == ImageFacts::default() => Some(why),
            _ => None,
        };
        if let Some(why) = missing
            && draft.unanswered.contains(&name)
            && self.needs_facts(app, draft)
        {
            if draft.request.is_dry_run {
                let text = format!("the change is refused until {name} can be looked up: {why}");
                draft.notes.push(Note::warning(&id, text));
                return Ok(());
            }
            return Err(CodedError::new(
                CodedError::TRY_AGAIN,
                format!(
                    "nothing was changed: {id} needs the image {name}, which could not be looked up: {why}. Try again"
                ),
            ));
        }
        if let Choice::Outdated(facts) | Choice::Unconfirmed(facts, _) = &choice
            && let Some(pulled) = self.not_yet_run(app, Some(facts))
            && let Some(Err(problem)) = draft.request.images.get(&pulled)
            && problem.is_final
        {
            return Err(CodedError::refused(format!(
                "nothing was changed: {id} cannot get the image that was pulled for it: {}. {update} gives it the present {name}",
                problem.text
            )));
        }
        let facts = match choice {
            Choice::Use(facts) => Some(facts),
            Choice::Outdated(facts) if facts.digest.is_empty() => {
                let text = format!(
                    "keeps the image that its agent has: {update} gives it the present {name}"
                );
                draft.notes.push(Note::info(&id, text));
                Some(facts)
            }
            Choice::Outdated(facts) => {
                let why = match hold {
                    Some(Hold::Data(other)) if other == id => ", because it has data".to_owned(),
                    Some(Hold::Data(other)) => format!(", because {other} has data"),
                    Some(Hold::Policy) | None => String::new(),
                };
                let last = self.last_definition(&id).filter(|it| it.has_image_of(app));
                let runs = last.and_then(App::pinned_digest);
                let text = match runs.is_none_or(|it| it == facts.digest) {
                    true => format!(
                        "keeps its image{why}, although {name} has changed: {update} updates it"
                    ),
                    false => format!("does not get the newest {name}: {update} updates it"),
                };
                draft.notes.push(Note::info(&id, text));
                Some(facts)
            }
            Choice::Unconfirmed(facts, why) => {
                let text = format!(
                    "keeps the last known image of {name}, which could not be checked: {why}"
                );
                draft.notes.push(Note::warning(&id, text));
                Some(facts)
            }
            Choice::Unknown { why, is_final: true }
                if draft.request.impossible == Impossibles::Refused && app.instances > 0 =>
            {
                return Err(CodedError::refused(format!(
                    "{id} cannot get the image {name}: {why}"
                )));
            }
            Choice::Unknown { why, .. } => {
                let text = format!(
                    "could not look up {name}, so its instances may run different images: {why}"
                );
                draft.notes.push(Note::warning(&id, text));
                None
            }
        };
        if facts.as_ref().is_none_or(|it| *it == ImageFacts::default()) {
            draft.uninspected.insert(id.clone());
        }
        if let Some(facts) = facts {
            app.pin(&facts.digest);
            draft.images.insert(id, facts);
        }
        if app.pinned_digest().is_none() && !name.contains('@') {
            self.leave_to_agents(app, draft);
        }
        Ok(())
    }

    /// Lets agents pull the image of an app without a digest, if the request asks for the newest. They continue to do
    /// so, because an agent could otherwise return to an older image.
    fn leave_to_agents(&self, app: &mut App, draft: &mut Draft) {
        let stored = self.with_same_image(app).filter(|it| it.pinned_digest().is_none());
        let pulled = stored.and_then(App::docker).is_some_and(|it| it.force_pull_image);
        let is_asked = draft.request.pull_of(&app.id) == Some(Pull::Always);
        let is_renewed = is_asked
            || self.policy(app, draft).is_some_and(|it| it.1 == Pull::Always) && !app.has_data();
        if is_renewed && draft.group.is_some() {
            draft.change.restart.insert(app.id.clone());
        }
        if let Some(docker) = app.container.as_mut().and_then(|it| it.docker.as_mut()) {
            let continues =
                pulled && draft.group.is_some() && draft.request.pull != Some(Pull::Missing);
            docker.force_pull_image |= is_asked || continues;
        }
    }
}
