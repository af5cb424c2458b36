-- Makes the globals that scripts see: those of Redis, which no script can change.
--
-- `libraries` are tables of functions. `caught` turns a problem into what Redis's `pcall` returns, `explained` into what
-- handlers of `xpcall` get.
local libraries, caught, explained = ...
local byte, concat, error, getmetatable, loadstring = string.byte, table.concat, error, getmetatable, loadstring
local pcall, rawset, setfenv, setmetatable, type, xpcall = pcall, rawset, setfenv, setmetatable, type, xpcall
local collectgarbage, coroutine = collectgarbage, coroutine

local protected = {}

local function refuse()
  error('Attempt to modify a readonly table', 2)
end

local function readonly(contents)
  local shown = setmetatable({}, { __index = contents, __newindex = refuse, __metatable = false })
  protected[shown] = true
  return shown
end

local globals = {}
for _, name in ipairs({
  '_VERSION', 'assert', 'error', 'getmetatable', 'ipairs', 'next', 'pairs', 'rawequal', 'rawget', 'select', 'setmetatable',
  'tonumber', 'tostring', 'type', 'unpack',
}) do
  globals[name] = _G[name]
end

local environment = readonly(globals)
globals._G = environment
setmetatable(globals, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
})

for name, functions in pairs(libraries) do
  globals[name] = readonly(functions)
end
for _, name in ipairs({ 'math', 'string', 'table' }) do
  globals[name] = readonly(_G[name])
end
getmetatable('').__metatable = { __index = globals.string }

function globals.rawset(changed, name, value)
  if protected[changed] then
    error('Attempt to modify a readonly table', 2)
  end
  return rawset(changed, name, value)
end

function globals.collectgarbage(what)
  return what == 'count' and collectgarbage('count') or 0
end

-- Compiled code is not taken: it could reach any memory.
function globals.loadstring(text, name)
  if type(text) == 'string' and byte(text) == 27 then
    return nil, 'attempt to load a binary chunk'
  end
  local loaded, problem = loadstring(text, name)
  if not loaded then
    return nil, problem
  end
  return setfenv(loaded, environment)
end

function globals.load(read, name)
  local pieces = {}
  for piece in read do
    if piece == '' then
      break
    end
    pieces[#pieces + 1] = piece
  end
  return globals.loadstring(concat(pieces), name or '=(load)')
end

local function ended(isWell, problem, ...)
  if isWell then
    return true, problem, ...
  end
  return false, caught(problem)
end

function globals.pcall(...)
  return ended(pcall(...))
end

function globals.xpcall(called, handle)
  return xpcall(called, function(problem)
    return handle(explained(problem))
  end)
end

local threads = { resume = function(...) return ended(coroutine.resume(...)) end }
globals.coroutine = readonly(setmetatable(threads, { __index = coroutine }))

return environment, globals
