//! Lua 5.1 as scripts of Redis know it, with bounds on time and memory. It reaches no files, no network and no clock.

use super::{
    Script, Source, bits,
    commands::Commands,
    interpreters::{Ended, Watch},
    json, library, message_pack, structs, values,
};
use crate::{args::OwnedArgs, error::Error, reply::Protocol};
use mlua::{
    Function, HookTriggers, Lua, LuaOptions, MultiValue, Result, StdLib, Table, Value, VmState, chunk::ChunkMode,
};
use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    sync::Arc,
};

/// The most memory of a script.
const MEMORY_BYTES_MAX: usize = 64 << 20;

/// An interpreter with more memory than this is not kept for the next script.
const IDLE_BYTES_MAX: usize = 4 << 20;

/// The most scripts that an interpreter keeps compiled.
const COMPILED_MAX: usize = 200;

/// After how many instructions to look at the time.
const LOOK_AFTER: u32 = 10_000;

/// The name of scripts in Lua's errors.
const CHUNK: &str = "user_script";

/// See the module's documentation.
pub struct Interpreter {
    lua: Lua,
    /// What scripts see as their globals. They cannot change it.
    environment: Table,
    /// What is in it.
    globals: Table,
    /// What is in the table `redis`.
    redis: Table,
    /// Calls a function and another one if that fails.
    protected_call: Function,
    compiled: HashMap<String, Function>,
}

impl Interpreter {
    /// An interpreter that has run no script yet.
    ///
    /// # Errors
    /// There is no memory for it.
    pub fn new() -> Result<Self> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        let redis = library::redis(&lua)?;
        let libraries = lua.create_table_from([
            ("redis", redis.clone()),
            ("cjson", json::library(&lua)?),
            ("cmsgpack", message_pack::library(&lua)?),
            ("struct", structs::library(&lua)?),
            ("bit", bits::library(&lua)?),
        ])?;
        let caught = lua.create_function(|lua, problem: Value| library::caught(lua, &problem))?;
        let explained = lua.create_function(|lua, problem: Value| library::explained(lua, &problem))?;
        let sandbox = lua.load(include_str!("sandbox.lua")).set_name("=sandbox");
        let (environment, globals) = sandbox.call::<(Table, Table)>((libraries, caught, explained))?;
        let protected_call = lua.globals().raw_get::<Function>("xpcall")?;
        lua.set_memory_limit(MEMORY_BYTES_MAX)?;
        Ok(Self { lua, environment, globals, redis, protected_call, compiled: HashMap::new() })
    }

    /// Whether it is worth keeping.
    pub fn is_small(&self) -> bool {
        self.lua.used_memory() <= IDLE_BYTES_MAX
    }

    /// The function that a script is.
    ///
    /// # Errors
    /// The text is not Lua.
    pub fn compile(&mut self, source: &Source) -> std::result::Result<Function, Error> {
        if let Some(function) = self.compiled.get(&source.sha) {
            return Ok(function.clone());
        }
        let chunk = self.lua.load(&*source.lua).set_name(format!("@{CHUNK}")).set_mode(ChunkMode::Text);
        let function =
            chunk.set_environment(self.environment.clone()).into_function().map_err(|error| match error {
                mlua::Error::SyntaxError { message, .. } => {
                    Error::from(format!("ERR Error compiling script (new function): {message}"))
                }
                other => broken(&other),
            })?;
        if self.compiled.len() >= COMPILED_MAX {
            self.compiled.clear();
        }
        self.compiled.insert(source.sha.clone(), function.clone());
        Ok(function)
    }

    /// Runs a script to its end.
    pub fn run(&mut self, script: &Script, commands: &mut Commands, watch: &Arc<Watch>) -> Ended {
        let function = match self.compile(&script.source) {
            Ok(function) => function,
            Err(error) => return Ok(Err(error)),
        };
        let ended = self.call(function, script, commands, watch);
        // Arguments are often the contents of sessions. Clearing what is there needs no memory, and so does not fail.
        let _cleared = self.globals.raw_set("ARGV", Value::Nil);
        // A script may have caught the error that was to end it.
        if let Some(reason) = watch.reason() {
            return Err(reason);
        }
        ended.map_err(|error| broken(&error))?
    }

    fn call(&self, function: Function, script: &Script, commands: &mut Commands, watch: &Arc<Watch>) -> Result<Ended> {
        let Self { lua, globals, redis, protected_call, .. } = self;
        let strings = |words: &[Box<[u8]>]| -> Result<Table> {
            let strings: Result<Vec<_>> = words.iter().map(|word| lua.create_string(word)).collect();
            lua.create_sequence_from(strings?)
        };
        globals.raw_set("KEYS", strings(&script.keys)?)?;
        globals.raw_set("ARGV", strings(&script.arguments)?)?;
        look_after(lua, watch, LOOK_AFTER)?;
        let stays = commands.session.namespace.as_ref().is_some_and(|namespace| namespace.stays());
        let (commands, protocol) = (RefCell::new(commands), Cell::new(Protocol::Resp2));
        let failure: RefCell<Option<String>> = RefCell::default();
        lua.scope(|scope| {
            let run = |words: MultiValue| {
                let words = library::words(&words)?;
                let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                let mut commands = commands.try_borrow_mut().map_err(|_| mlua::Error::RecursiveMutCallback)?;
                commands.run(&OwnedArgs::from_words(&words), protocol.get()).map_err(library::reply_error)
            };
            let called = move |lua: &Lua, words: MultiValue| values::from_reply(lua, run(words)?.as_bytes());
            let tried = move |lua: &Lua, words: MultiValue| match called(lua, words) {
                Ok(value) => Ok(value),
                Err(error) => library::error_table(lua, &library::text_of(&error)).map(Value::Table),
            };
            redis.raw_set("call", scope.create_function(called)?)?;
            redis.raw_set("pcall", scope.create_function(tried)?)?;
            let log = move |_: &Lua, words: MultiValue| library::log(&words, stays);
            redis.raw_set("log", scope.create_function(log)?)?;
            let set_protocol = |_: &Lua, version: MultiValue| library::set_protocol(&protocol, &version);
            redis.raw_set("setresp", scope.create_function(set_protocol)?)?;
            let fail = |lua: &Lua, problem: Value| {
                if library::is_out_of_memory(&problem) {
                    return Ok(());
                }
                let text = library::final_text(&problem);
                *failure.borrow_mut() = Some(match library::line_of(lua, CHUNK) {
                    Some(line) => format!("{text} script: {}, on @{CHUNK}:{line}.", script.source.sha),
                    None => format!("{text} script: {}", script.source.sha),
                });
                Ok(())
            };
            let (is_well, value): (bool, Value) = protected_call.call((function, scope.create_function(fail)?))?;
            Ok(match (is_well, failure.take()) {
                (true, _) => Ok(values::to_reply(&value, script.protocol, protocol.get())),
                (false, Some(text)) => Ok(Err(text.into())),
                (false, None) => Err(format!(
                    "ERR the script needs more than {MEMORY_BYTES_MAX} bytes of memory; nothing was written"
                )
                .into()),
            })
        })
    }
}

/// Ends the script when its time is over. It may catch that error; then the next instruction raises it again.
fn look_after(lua: &Lua, watch: &Arc<Watch>, instructions: u32) -> Result<()> {
    let (watch, triggers) = (Arc::clone(watch), HookTriggers::new().every_nth_instruction(instructions));
    lua.set_global_hook(triggers, move |lua, _| match watch.checkpoint() {
        None => Ok(VmState::Continue),
        Some(reason) => {
            if instructions > 1 {
                look_after(lua, &watch, 1)?;
            }
            Err(library::reply_error(reason))
        }
    })
}

fn broken(error: &mlua::Error) -> Error {
    format!("ERR the script cannot run: {error}").into()
}
